package migrate

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	links "github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// bump is the number of revisions that a forced promotion skips.
const bump = 1_000_000_000

func member(t *testing.T, args ...string) *side {
	t.Helper()
	return newSide(t, framework.Standalone(t, framework.Options{Args: args}))
}

// standby starts a standby command.
func (m *migration) standby(t *testing.T, command string, flags ...string) *process {
	t.Helper()
	return startProgram(t, "holdfast", slices.Concat([]string{"standby", command}, m.flags, flags)...)
}

// runStandby starts "standby run" and waits until the standby has the primary's revision.
func (m *migration) runStandby(t *testing.T) *process {
	t.Helper()
	run := m.standby(t, "run")
	run.Await(t, "following the source")
	m.awaitRevision(t)
	return run
}

// overLink returns the migration with a round trip of 100 ms to the source, and a function that silences that link.
func (m *migration) overLink(t *testing.T, more ...links.Fault) (_ *migration, silence func() (end func())) {
	t.Helper()
	network := links.New()
	t.Cleanup(network.Close)
	network.Inject(links.Fault{To: "primary", Distance: 50 * time.Millisecond})
	for _, fault := range more {
		network.Inject(fault)
	}
	var from []string
	for _, endpoint := range m.source.Endpoints() {
		scheme, address, _ := strings.Cut(endpoint, "://")
		port, err := network.Listen(t.Context(), "primary", address)
		require.NoError(t, err)
		from = append(from, fmt.Sprint(scheme, "://127.0.0.1:", port))
	}
	silence = func() func() { return network.Inject(links.Fault{To: "primary", Mode: links.Held}) }
	return m.through(strings.Join(from, ","), strings.Join(m.target.Endpoints(), ",")), silence
}

func (s *side) lag(t *testing.T) float64 {
	t.Helper()
	return harness.Metric(t, s.Cluster, "s1", "holdfast_standby_lag_seconds")
}

// verdict starts "holdfast status".
func (s *side) verdict(t *testing.T) *process {
	t.Helper()
	return startProgram(t, "holdfast", "status", "--endpoints", s.Endpoints()[0])
}

// replaceData restarts a single member with the data directory that create makes, or with none.
func (s *side) replaceData(t *testing.T, create func(dir string)) {
	t.Helper()
	s.Kill(t, "s1", syscall.SIGKILL)
	dir := filepath.Join(s.Data, "s1")
	require.NoError(t, os.RemoveAll(dir))
	if create != nil {
		create(dir)
	}
	s.Start(t, "s1")
}

func (p *process) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, p.Signal(syscall.SIGTERM))
	p.succeeds(t)
}

func TestStandbyReportsItsLag(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, silence := between(member(t), member(t)).overLink(t)
		world.Current().Machine("").SetClock(time.Hour) // that of the command
		standby := m.target
		m.source.put(t, "first", "", 0)
		run := m.runStandby(t)
		current := func() bool { return standby.lag(t) < 0.5 }
		await(t, "a small lag", current)
		watch := standby.watch(t, 0)
		require.Len(t, events(t, watch, m.source.put(t, "second", "", 0)), 1)
		_, err := standby.Put(standby.ctx(t), &pb.PutRequest{Key: []byte("key")})
		require.ErrorContains(t, err, "the cluster is a standby")
		require.Regexp(t, `ok: This standby is 0\.\d s behind`, standby.verdict(t).succeeds(t))
		_, health := framework.Get(t, standby.Endpoints()[0]+"/health")
		require.Contains(t, health, `"health":"true"`)

		heal := silence()
		time.Sleep(30 * time.Second)
		require.InDelta(t, 30.5, standby.lag(t), 0.5)
		standby.verdict(t).Await(t, "Check the primary and the link")
		heal()
		await(t, "a small lag", current)

		run.Kill()
		killed := time.Now()
		time.Sleep(20 * time.Second)
		standby.Kill(t, "s1", syscall.SIGKILL)
		standby.Start(t, "s1")
		require.GreaterOrEqual(t, standby.lag(t), time.Since(killed).Seconds())
		require.False(t, math.IsInf(standby.lag(t), 0))
		standby.verdict(t).Await(t, "has sent nothing")
	})
}

func TestStandbyOverAThinLink(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, _ := between(member(t), member(t)).overLink(t, links.Fault{To: "primary", BytesPerSecond: 64 << 10})
		m.source.fill(t, "first/", 100, 14_000)
		run := m.runStandby(t)
		m.source.fill(t, "followed/", 100, 14_000)
		m.awaitRevision(t)
		run.stop(t)
		m.source.fill(t, "missed/", 100, 14_000)
		m.runStandby(t)
		m.requireEqual(t)
	})
}

func TestStandbyOutlastsRestarts(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		follows := func() {
			m.source.put(t, "key", "", 0)
			m.awaitRevision(t)
			m.requireEqual(t)
		}
		first, second := m.runStandby(t), m.standby(t, "run")
		for _, s := range []*side{m.source, m.target} {
			s.Kill(t, "s1", syscall.SIGKILL)
			time.Sleep(30 * time.Second)
			s.Start(t, "s1")
			follows()
		}
		require.NotContains(t, second.Output(), "following the source")
		require.NoError(t, first.Signal(syscall.SIGSTOP))
		follows()
		require.NoError(t, first.Signal(syscall.SIGCONT))
		first.Await(t, "another copy")
		second.stop(t)
		stopped := time.Now()
		follows()
		require.Less(t, time.Since(stopped), time.Second)

		first.Kill()
		m.source.Kill(t, "s1", syscall.SIGKILL)
		m.target.Kill(t, "s1", syscall.SIGKILL)
		m.standby(t, "run")
		for _, s := range []*side{m.target, m.source} {
			time.Sleep(30 * time.Second)
			s.Start(t, "s1")
		}
		follows()
		m.target.replaceData(t, nil)
		follows()
	})
}

func TestStandbyForcedPromotionAndTheWayBack(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, silence := between(member(t), member(t)).overLink(t)
		old, standby := m.source, m.target
		const ttl = 40
		old.grant(t, 1, ttl)
		old.put(t, "lock", "", 1)
		copied := old.put(t, "copied", "", 0)
		run := m.runStandby(t)
		heal := silence()
		old.put(t, "lost", "value", 0)
		seen := old.deletePrefix(t, "copied")

		m.standby(t, "promote", "--yes").fails(t, "the primary did not respond", "add --force", "made no later than")
		m.standby(t, "promote", "--force").fails(t, "confirm it with --yes")
		require.False(t, standby.writable(t))
		began := time.Now()
		require.Contains(t, m.standby(t, "promote", "--force", "--yes").succeeds(t), "both sites accept writes")
		promoted := time.Now()
		require.Less(t, promoted.Sub(began), 10*time.Second)
		require.Equal(t, old.keys(t, copied), standby.keys(t, 0))
		for watch := standby.watch(t, seen+1); ; {
			response, err := watch.Recv()
			require.NoError(t, err)
			if response.GetCanceled() {
				require.Equal(t, copied+bump, response.GetCompactRevision())
				break
			}
		}

		require.True(t, old.writable(t))
		heal()
		run.Await(t, "the old primary is fenced")
		m.requireWritable(t, false, true)
		old.verdict(t).fails(t, "promoted standby")
		require.Contains(t, m.standby(t, "lost").succeeds(t), "4 PUT \"lost\" \"value\"\n5 DELETE \"copied\"\n")
		require.Contains(t, m.standby(t, "promote", "--force", "--yes").succeeds(t), "already promoted")
		m.start(t, "abort").fails(t, "cannot be undone")
		await(t, "the lease to expire", func() bool { return !standby.has(t, "lock") })
		require.InDelta(t, ttl+2, time.Since(promoted).Seconds(), 2.1)
		standby.Kill(t, "s1", syscall.SIGKILL)
		standby.Start(t, "s1")
		require.Equal(t, copied+bump+2, standby.put(t, "new", "", 0))

		back := between(standby, old)
		back.standby(t, "run").fails(t, "not empty")
		old.replaceData(t, nil)
		m.standby(t, "promote", "--yes").fails(t, "--from is empty")
		back.runStandby(t)
		run.fails(t, "was emptied")
		back.standby(t, "promote", "--yes").succeeds(t)
		back.requireEqual(t)
		m.standby(t, "promote", "--force", "--yes").fails(t, "--to is fenced")
		back.requireWritable(t, false, true)
	})
}

func TestStandbyAfterAPlannedPromotion(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		old := member(t)
		m, other := between(old, member(t)), between(old, member(t))
		old.grant(t, 1, 6000)
		old.put(t, "leased", "", 1)
		run, otherRun := m.runStandby(t), other.runStandby(t)
		old.Kill(t, "s1", syscall.SIGKILL)
		old.Restart(t, "s1", "--quota-backend-bytes=3000000000")
		run.Await(t, "quota is smaller")
		require.Contains(t, m.standby(t, "promote", "--yes").succeeds(t), "quota is smaller")
		promoted := time.Now()
		otherRun.Await(t, "another cluster has replaced it")
		otherRun.Kill()
		other.runStandby(t)
		time.Sleep(5 * time.Second)
		require.GreaterOrEqual(t, other.target.lag(t), time.Since(promoted).Seconds()-2)

		startProgram(t, "holdfast", "migrate", "abort", "--force", m.flags[0]).succeeds(t)
		await(t, "the fence to return", func() bool { return !old.writable(t) })

		m.start(t, "abort").succeeds(t)
		await(t, "the fence to end", func() bool { return old.writable(t) })
		old.put(t, "again", "", 0)
		m.awaitRevision(t)
		m.requireWritable(t, true, false)
		await(t, "a small lag", func() bool { return other.target.lag(t) < 1 })
	})
}

func TestStandbySplitWithAuthTLSAndCompression(t *testing.T) {
	for _, forced := range []bool{false, true} {
		sim.Run(t, fmt.Sprint("forced=", forced), func(t *testing.T) {
			flags := []string{"--bcrypt-cost=4", "--compress-values"}
			nodes := map[string][]string{"n1": flags, "n2": flags, "n3": flags}
			primary := newSide(t, framework.Split(t, framework.Options{TLS: true, Extra: nodes}))
			standby := newSide(t, framework.StandaloneCluster(t, framework.Options{TLS: true, Args: flags}))
			if forced {
				primary, standby = standby, primary
			}
			primary.enableAuth(t, "secret")
			primary.grant(t, 1, 600)
			primary.compact(t, primary.fill(t, "k/", 200, 2000))
			secured := slices.Concat(tlsFlags(t, primary, "--from-", ""), tlsFlags(t, standby, "--to-", ""))
			m, silence := between(primary, standby, append(secured, "--from-user=root:secret")...).overLink(t)
			run := m.standby(t, "run")
			run.Await(t, "following the source")
			require.NoError(t, standby.login(t, "root", "secret"))

			heal := silence()
			time.Sleep(20 * time.Second) // the watch breaks
			primary.deletePrefix(t, "k/001")
			primary.compact(t, primary.fill(t, "later/", 200, 2000))
			heal()
			run.Await(t, "continuing from a new snapshot")
			m.awaitRevision(t)
			primary.addUser(t, "app", "password", "reader")
			primary.put(t, "leased", "", 1)
			if forced {
				m.awaitRevision(t)
				heal = silence()
			}
			require.Equal(t, forced, strings.Contains(m.standby(t, "promote", "--yes", "--force").succeeds(t), "by force"))
			heal()
			run.Await(t, "the old primary is fenced")
			m.requireWritable(t, false, true)
			require.Equal(t, primary.keys(t, 0), standby.keys(t, 0))
			require.Equal(t, primary.leases(t), standby.leases(t))
			next := standby.put(t, "new", "", 1)
			require.Len(t, events(t, standby.watch(t, next), next), 1)
			require.NoError(t, standby.login(t, "app", "password"))
		})
	}
}

func TestStandbyRefusals(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		primary, standby, small := member(t), member(t), member(t, "--quota-backend-bytes=100000000")
		m := between(primary, standby)
		primary.put(t, "key", "value", 0)
		between(standby, primary).standby(t, "run").fails(t, "swapped")
		between(primary, small).standby(t, "run").fails(t, "quota", "--quota-backend-bytes=2147483648")
		small.put(t, "precious", "", 0)
		between(primary, small).standby(t, "run").fails(t, "not empty")
		m.standby(t, "promote", "--force", "--yes").fails(t, "not a standby")

		m.runStandby(t)
		for _, args := range [][]string{{"run"}, {"promote", "--force", "--yes"}} {
			between(standby, primary).standby(t, args[0], args[1:]...).fails(t, "swapped")
			between(primary, primary).standby(t, args[0], args[1:]...).fails(t, "the same cluster")
			between(standby, standby).standby(t, args[0], args[1:]...).fails(t, "the same cluster")
			between(small, standby).standby(t, args[0], args[1:]...).fails(t, "but --from is cluster")
		}
		unreachable, silence := m.overLink(t)
		silence()
		unreachable.standby(t, "promote", "--force", "--yes").fails(t, "still reaches it")
		m.standby(t, "promote", "--bump-revision=0").fails(t, "must be positive")
		m.standby(t, "run", "--atomic-catch-up-bytes=-1").fails(t, "must be from 0")
		m.standby(t, "lost").fails(t, "has not been promoted")
		m.start(t, "run").fails(t, "is a standby")
		force := []string{"standby", "promote", "--force", "--yes", "--to", standby.Endpoints()[0]}
		startProgram(t, "holdfast", append(force, fmt.Sprint("--bump-revision=", math.MaxInt64))...).fails(t,
			"cannot be raised")
		require.True(t, small.has(t, "precious") && small.writable(t))
		m.requireEqual(t)
		m.requireWritable(t, true, false)
	})
}

// The latest release begins a migration. Its target is upgraded, and then becomes a standby.
func TestStandbyFromAnEarlierMigration(t *testing.T) {
	t.Parallel()
	target := newSide(t, framework.Standalone(t, framework.Options{Build: framework.Released}))
	m := between(startEtcd(t, framework.Options{}), target)
	m.source.grant(t, 1, 600)
	m.source.put(t, "before", "", 1)
	old := exec.Command(framework.Released(t, "holdfast"), "migrate", "run", "--command-timeout=60s")
	old.Args = append(append(old.Args, m.flags...), "--temp-dir", t.TempDir())
	launch.Start(t, old, timeout).Await(t, "following the source")
	m.source.put(t, "between", "", 0)
	m.follow(t).Kill()
	target.Kill(t, "s1", syscall.SIGKILL)
	target.UseBuild(t, "s1", framework.Program)
	target.Start(t, "s1")
	m.source.put(t, "after", "", 0)
	m.runStandby(t)
	m.standby(t, "promote", "--yes").succeeds(t)
	m.requireEqual(t)
}

func TestStandbyOfEtcd(t *testing.T) {
	t.Parallel()
	m := between(startEtcd(t, framework.Options{}), member(t))
	between(m.target, m.source).standby(t, "run").fails(t, "--to")
	m.source.fill(t, "k/", 10, 10)
	run := m.runStandby(t)
	m.source.Kill(t, "s1", syscall.SIGKILL)
	m.source.Start(t, "s1")
	copied := m.source.put(t, "copied", "", 0)
	m.awaitRevision(t)
	run.Kill()
	m.source.put(t, "lost", "first", 0)
	m.source.compact(t, m.source.put(t, "lost", "second", 0))
	startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
	require.Equal(t, copied+bump, m.target.revision(t))
	m.standby(t, "run").Await(t, "the old primary is fenced")
	m.requireWritable(t, false, true)
	m.standby(t, "lost", "-w", "json").isPartial(t,
		`{"revision":5,"type":"PUT","key":"bG9zdA==","value":"c2Vjb25k"}`, "compacted at revision 5")
}
