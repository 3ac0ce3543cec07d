package migrate

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// TestRecoveryRules checks the four rules of recovery in docs/guarantees.md. An operator of two sites goes through
// every incident in an order that the seed chooses, so each begins with what the earlier ones have left behind.
func TestRecoveryRules(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		o := newOperator(t, rand.New(rand.NewPCG(testutil.Seed(t), 0)))
		incidents := []struct {
			name string
			play func()
		}{
			{"a planned failover", o.failOverAsPlanned},
			{"another planned failover", o.failOverAsPlanned},
			{"the primary is cut off", func() { o.failOverByForce(nil) }},
			{"the primary dies and restarts", func() { o.failOverByForce(func() { o.source.Start(t, "s1") }) }},
			{"the primary returns as a new cluster", func() { o.failOverByForce(func() { o.source.forceNewCluster(t) }) }},
			{"a new password", o.rotatePassword},
			{"a new password during an outage", func() { o.duringOutage(o.rotatePassword) }},
			{"a compaction during an outage", func() { o.duringOutage(func() { o.source.compact(t, o.write()) }) }},
			{"an undo to a time in an outage", o.undoToATime},
			{"an undo that is repeated after a failover", o.undoTwice},
			{"a restore", o.restore},
		}
		for _, i := range o.random.Perm(len(incidents)) {
			t.Log(incidents[i].name)
			o.write()
			o.requireReady()
			incidents[i].play()
			o.requireReady()
		}
	})
}

func (o *operator) failOverAsPlanned() {
	holders := o.takeLocks()
	watch := o.source.watch(o.t, 0)
	o.write()
	require.Contains(o.t, o.standby(o.t, "promote", "--yes").succeeds(o.t), "Nothing was lost")
	o.requireFenced(watch)
	o.requireOneHolder(holders)
	o.goBack()
}

// failOverByForce loses the primary and a write. If restart is nil, the primary is only cut off.
func (o *operator) failOverByForce(restart func()) {
	t := o.t
	holders := o.takeLocks()
	heal := o.silence()
	lost := o.source.put(t, "/app/lost", "value", 0)
	if restart != nil {
		o.source.Kill(t, "s1", syscall.SIGKILL)
		heal() // "standby run" is then already trying to reconnect
	}
	o.standby(t, "promote", "--yes").fails(t, "lose the writes that it has not copied, add --force")
	// "standby run" learns of the promotion from its next step, so the primary may return before or after that.
	o.stepDelay.Store(int64(time.Duration(o.random.IntN(9000)) * time.Millisecond))
	o.standby(t, "promote", "--yes", "--force").succeeds(t)
	if restart == nil {
		heal()
	} else {
		restart()
		o.source.awaitLogin(t, "root", o.password)
	}
	o.run.Await(t, "the old primary is fenced")
	o.stepDelay.Store(0)
	o.requireFenced(o.source.watch(t, 0))
	o.requireOneHolder(holders)
	require.Contains(t, o.standby(t, "lost").succeeds(t), fmt.Sprint(lost, ` PUT "/app/lost" "value"`))
	o.goBack()
}

// rotatePassword changes root's password on the primary and in the file, in either order.
func (o *operator) rotatePassword() {
	o.password = fmt.Sprint("password-", o.random.Uint32())
	changes := []func(){
		func() { o.file.write(o.t, o.password) },
		func() { o.source.changeRootPassword(o.t, o.password) },
	}
	for _, i := range o.random.Perm(len(changes)) {
		changes[i]()
		o.pause()
	}
}

// duringOutage runs event while the link between the sites is silent, and waits for the standby to catch up.
func (o *operator) duringOutage(event func()) {
	heal := o.silence()
	o.write()
	o.pause()
	o.target.requireRefusesLatestReads(o.t, "/app/")
	time.Sleep(time.Duration(11+o.random.IntN(10)) * time.Second)
	require.Contains(o.t, o.command(o.target, "status").succeeds(o.t), "degraded: This standby")
	event()
	o.write()
	heal()
	o.requireReady()
}

// undoToATime checks rule 3: the standby's backup has received the writes around that time late, so it must give the
// right state or refuse. The primary's backup must give it.
func (o *operator) undoToATime() {
	t := o.t
	var when string
	var then map[string]string
	var revision int64
	o.duringOutage(func() {
		when = time.Now().Format(time.RFC3339Nano)
		then = o.contents(o.source)
		revision = o.source.revision(t)
		time.Sleep(3 * time.Second)
	})
	for _, site := range []*side{o.target, o.source} {
		bucket := o.backups[site].bucket
		restore := startProgram(t, "holdfast", "backup", "restore", "--from", bucket, "--time", when,
			"--output", filepath.Join(t.TempDir(), "restored.db"))
		if restore.ExitCode(t) == 0 || site == o.source {
			require.Regexp(t, fmt.Sprintf(`revision\W+%d\b`, revision), restore.succeeds(t))
		}
	}
	bucket := o.backups[o.target].bucket
	o.failOverAsPlanned()
	if o.command(o.source, "undo", "--yes", "--prefix=/app/", "--since", when, "--from", bucket).ExitCode(t) == 0 {
		o.want = then
	}
}

// undoTwice follows the advice of an undo that skips a key (rule 4). After a failover, a colleague's "undo last" must
// not repeat the mistake (rule 3).
func (o *operator) undoTwice() {
	t := o.t
	lease := call(t, o.source, o.source.LeaseGrant, &pb.LeaseGrantRequest{TTL: 3600}).GetID()
	o.source.put(t, "/app/leased", "value", lease)
	o.want["/app/leased"] = "value"
	o.source.deletePrefix(t, "/app/")
	undo := []string{"undo", "last", "--yes", "--prefix=/app/"}
	first := o.command(o.source, undo...)
	require.Equal(t, 4, first.ExitCode(t), first.Output())
	require.Contains(t, first.Output(), "--include-leased")
	o.command(o.source, append(undo, "--include-leased")...).succeeds(t)
	o.requireReady()

	o.standby(t, "promote", "--yes").succeeds(t)
	o.command(o.target, append(undo, "--include-leased")...).fails(t)
	o.goBack()
}

// restore replaces the primary with the backup of either site. The standby refuses the new history, and the operator
// keeps one side, as the manual says.
func (o *operator) restore() {
	t := o.t
	file := filepath.Join(t.TempDir(), "restored.db")
	bucket := o.backups[[]*side{o.source, o.target}[o.random.IntN(2)]].bucket
	startProgram(t, "holdfast", "backup", "restore", "--from", bucket, "--output", file).succeeds(t)
	saved := o.contents(o.source)
	o.write()
	o.requireReady()
	o.backups[o.source].stop(t)
	o.source.replaceData(t, func(dir string) {
		peer := o.source.PeerURL("s1")
		restore := startProgram(t, "holdfast", "snapshot", "restore", file, "--data-dir", dir, "--name=s1",
			"--initial-cluster-token=holdfast-tests", "--initial-cluster=s1="+peer, "--initial-advertise-peer-urls="+peer)
		restore.succeeds(t)
	})
	o.source.awaitLogin(t, "root", o.password)
	require.Equal(t, saved, o.contents(o.source))
	o.run.fails(t, "keeps its data")
	o.command(o.target, "status").fails(t, "restored or wiped")
	o.backUp(o.source)
	if o.random.IntN(2) == 0 {
		o.standby(t, "promote", "--yes", "--force").succeeds(t)
		o.goBack()
		return
	}
	o.want = saved
	o.renewStandby(o.source, o.target)
}
