package migrate

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// TestRecoveryRulesWithinASite is TestRecoveryRules for the members of one cluster, whose operator passes no optional
// flag. Each incident runs on a new cluster, and then all run on one, in an order that the seed chooses.
func TestRecoveryRulesWithinASite(t *testing.T) {
	t.Parallel()
	incidents := map[string]func(*siteOperator){
		"the majority is lost just after a write":     (*siteOperator).loseMajority,
		"a member that lacks writes is forced":        (*siteOperator).forceStaleMember,
		"a snapshot is restored":                      (*siteOperator).restoreAll,
		"a snapshot is restored beside an old member": (*siteOperator).restoreTwice,
		"a member that lists only itself is wiped":    func(o *siteOperator) { o.startAlone(false) },
		"a member is added again without its peers":   func(o *siteOperator) { o.startAlone(true) },
	}
	names := slices.Sorted(maps.Keys(incidents))
	for _, name := range names {
		sim.Run(t, name, func(t *testing.T) { newSiteOperator(t).survive(incidents[name]) })
	}
	sim.Run(t, "all", func(t *testing.T) {
		o := newSiteOperator(t)
		for _, i := range o.random.Perm(len(names)) {
			t.Log(names[i])
			o.survive(incidents[names[i]])
		}
	})
}

// A standby's revisions are the primary's, so a force must not skip any.
func TestAForcedStandbyKeepsFollowing(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		o := &siteOperator{Cluster: framework.StandaloneCluster(t, framework.Options{}), t: t}
		m := between(member(t), newSide(t, o.Cluster))
		m.source.put(t, "before", "value", 0)
		m.runStandby(t).Kill()
		o.kill(o.Processes()...)
		o.Restart(t, "s1", "--force-new-cluster=true")
		m.source.put(t, "after", "value", 0)
		m.runStandby(t)
		m.requireEqual(t)
	})
}

// siteOperator runs a cluster of three members.
type siteOperator struct {
	*framework.Cluster
	t      *testing.T
	random *rand.Rand
	// want holds the keys that the cluster must have, and seen is the highest revision that a client was shown.
	want map[string]string
	seen int64
}

func newSiteOperator(t *testing.T) *siteOperator {
	t.Helper()
	return &siteOperator{
		Cluster: framework.StandaloneCluster(t, framework.Options{}), t: t,
		random: rand.New(rand.NewPCG(testutil.Seed(t), 0)), want: map[string]string{},
	}
}

// survive plays an incident, after which every member must have the wanted keys.
func (o *siteOperator) survive(incident func(*siteOperator)) {
	o.write(o.shuffled()[0])
	o.requireKeys(o.Processes()...)
	o.pause(6 * time.Second) // the databases may or may not have the last write
	incident(o)
	o.requireKeys(o.Processes()...)
}

func (o *siteOperator) pause(limit time.Duration) {
	time.Sleep(time.Duration(o.random.Int64N(int64(limit))))
}

func (o *siteOperator) shuffled() []string {
	names := o.Processes()
	o.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

// at repeats a call to one member until it succeeds.
func (o *siteOperator) at(name string, attempt func(context.Context, *clientv3.Client) error) {
	client := o.ClientAt(o.t, o.ClientURL(name))
	defer client.Close()
	harness.Await(o.t, func(ctx context.Context) error { return attempt(ctx, client) })
}

func (o *siteOperator) write(name string) {
	key, value := fmt.Sprint("/app/", o.random.IntN(10)), fmt.Sprint(o.random.Uint32())
	o.at(name, func(ctx context.Context, client *clientv3.Client) error {
		put, err := client.Put(ctx, key, value)
		if err == nil {
			o.want[key], o.seen = value, put.Header.GetRevision()
		}
		return err
	})
}

// writeAndLose makes writes that the incident is expected to lose.
func (o *siteOperator) writeAndLose(name string) {
	before := maps.Clone(o.want)
	for range 1 + o.random.IntN(3) {
		o.write(name)
	}
	o.want = before
}

func (o *siteOperator) requireKeys(names ...string) {
	for _, name := range names {
		got := map[string]string{}
		o.at(name, func(ctx context.Context, client *clientv3.Client) error {
			response, err := client.Get(ctx, "/app/", clientv3.WithPrefix())
			if err == nil {
				for _, kv := range response.Kvs {
					got[string(kv.Key)] = string(kv.Value)
				}
			}
			return err
		})
		require.Equal(o.t, o.want, got, name)
	}
}

// requireWatchFails resumes a watch from before the incident, which must not go on as if it had missed nothing.
func (o *siteOperator) requireWatchFails(name string) {
	next := o.seen + 1
	for range 5 {
		o.write(name)
	}
	o.at(name, func(ctx context.Context, client *clientv3.Client) error {
		response := <-client.Watch(ctx, "/app/", clientv3.WithPrefix(), clientv3.WithRev(next))
		require.ErrorIs(o.t, response.Err(), rpctypes.ErrCompacted)
		return nil
	})
}

func (o *siteOperator) kill(names ...string) {
	for _, name := range names {
		o.Signal(name, syscall.SIGKILL)
	}
	for _, name := range names {
		o.Wait(o.t, name)
	}
}

// setFlags changes the values of flags, given in pairs of a name and a value, for the member's next starts.
func (o *siteOperator) setFlags(name string, pairs ...string) {
	o.Redefine(name, func(p *runner.Process) {
		p.Args = slices.Clone(p.Args)
		for pair := range slices.Chunk(pairs, 2) {
			p.Args[slices.Index(p.Args, pair[0])+1] = pair[1]
		}
	})
}

func (o *siteOperator) force(name string) {
	const flag = "--force-new-cluster=true"
	o.Restart(o.t, name, flag)
	o.Redefine(name, func(p *runner.Process) { p.Args = slices.Clone(p.Args[:slices.Index(p.Args, flag)]) })
	o.requireKeys(name)
}

// growFrom restarts a forced member without the flag, and adds the others with empty directories.
func (o *siteOperator) growFrom(survivor string, others ...string) {
	o.kill(survivor)
	o.Start(o.t, survivor)
	o.requireKeys(survivor)
	for _, name := range others {
		o.LaunchJoin(o.t, name, o.add(survivor, name).Members)
		o.AwaitReady(o.t, name)
	}
}

func (o *siteOperator) add(through, name string) (added *clientv3.MemberAddResponse) {
	o.at(through, func(ctx context.Context, client *clientv3.Client) (err error) {
		added, err = client.MemberAdd(ctx, []string{o.PeerURL(name)})
		return err
	})
	return added
}

func (o *siteOperator) remove(through, name string) {
	o.at(through, func(ctx context.Context, client *clientv3.Client) error {
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, m := range list.Members {
			if slices.Contains(m.GetPeerURLs(), o.PeerURL(name)) {
				_, err = client.MemberRemove(ctx, m.GetID())
			}
		}
		return err
	})
}

// loseMajority leaves the follower that has synced the last write, before it can have heard of the commit.
func (o *siteOperator) loseMajority() {
	leader, followers := harness.Leader(o.t, o.Cluster)
	o.kill(followers[1])
	o.write(leader)
	o.pause(4 * time.Millisecond)
	o.kill(leader, followers[0])
	o.force(followers[0])
	o.growFrom(followers[0], leader, followers[1])
}

func (o *siteOperator) forceStaleMember() {
	names := o.shuffled()
	o.kill(names[0])
	o.writeAndLose(names[1])
	o.kill(names[1:]...)
	o.force(names[0])
	o.requireWatchFails(names[0])
	o.growFrom(names[0], names[1:]...)
}

func (o *siteOperator) save() string {
	file := filepath.Join(o.t.TempDir(), "saved.db")
	o.at(o.shuffled()[0], func(ctx context.Context, client *clientv3.Client) error {
		return harness.SaveSnapshot(ctx, client.ActiveConnection(), file)
	})
	return file
}

// restore kills members, restores them under the token that they have, and starts them one after the other.
func (o *siteOperator) restore(file string, names ...string) {
	o.kill(names...)
	initial := fmt.Sprintf("s1=%s,s2=%s,s3=%s", o.PeerURL("s1"), o.PeerURL("s2"), o.PeerURL("s3"))
	for _, name := range names {
		dir := filepath.Join(o.Data, name)
		require.NoError(o.t, os.RemoveAll(dir))
		startProgram(o.t, "holdfast", "snapshot", "restore", file, "--data-dir", dir, "--name", name,
			"--initial-cluster-token=holdfast-tests", "--initial-cluster", initial,
			"--initial-advertise-peer-urls", o.PeerURL(name)).succeeds(o.t)
		o.setFlags(name, "--initial-cluster", initial, "--initial-cluster-state", "new")
	}
	for _, name := range names {
		o.Launch(o.t, name)
		o.pause(10 * time.Second)
	}
	for _, name := range names {
		o.AwaitReady(o.t, name)
	}
	o.requireKeys(names...)
}

func (o *siteOperator) restoreAll() {
	file, names := o.save(), o.shuffled()
	o.writeAndLose(names[0])
	o.restore(file, names...)
	o.requireWatchFails(names[0])
}

// restoreTwice overlooks a member of the first restore, which has the same IDs, a longer log and a higher term.
func (o *siteOperator) restoreTwice() {
	file := o.save()
	o.restore(file, o.shuffled()...)
	names := o.shuffled()
	o.writeAndLose(names[0])
	o.pause(6 * time.Second)
	o.restore(file, names[1:]...)
	o.write(names[1])
	o.restore(file, names[0]) // it is only late now, and joins
}

// startAlone starts a member without its data, and with an --initial-cluster of only itself, while the others run.
func (o *siteOperator) startAlone(addedAgain bool) {
	names := o.shuffled()
	wiped, other := names[0], names[1]
	o.kill(wiped)
	require.NoError(o.t, os.RemoveAll(filepath.Join(o.Data, wiped)))
	var added *clientv3.MemberAddResponse
	if addedAgain {
		o.remove(other, wiped)
		added = o.add(other, wiped)
	}
	o.pause(10 * time.Second)
	o.setFlags(wiped, "--initial-cluster", wiped+"="+o.PeerURL(wiped), "--initial-cluster-state", "new")
	o.Launch(o.t, wiped)
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		code, _ := harness.Probe(o.t, o.ClientURL(wiped)+"/version")
		require.Zero(o.t, code, "the empty member answers clients")
	}
	require.Equal(o.t, 1, o.ExitCode(o.t, wiped))
	if !addedAgain {
		o.remove(other, wiped)
		added = o.add(other, wiped)
	}
	o.LaunchJoin(o.t, wiped, added.Members)
	o.AwaitReady(o.t, wiped)
}
