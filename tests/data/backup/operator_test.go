package backup

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Whatever an operator did to the cluster, the backup and the bucket, a restore that exits with 0 has the state that
// was asked for, and the latest state can always be restored.
func TestPropertyRestoreIsRightOrRefused(t *testing.T) {
	t.Parallel()
	first := framework.Seed(t, *seedFlag)
	for name, etcd := range map[string]bool{"holdfast": false, "etcd": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed, end := first, time.Now().Add(*durationFlag); seed == first || time.Now().Before(end) && !t.Failed(); seed++ {
				play := func(t *testing.T) {
					m := startMember(t, etcd)
					o := &operator{member: m, bucket: filepath.Join(t.TempDir(), "bucket")}
					o.history = history{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), cluster: m.Cluster, client: m.client, polled: etcd}
					o.run()
				}
				t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
					if etcd {
						play(t)
					} else { // the world's process plays only this seed
						sim.Test(t, play, fmt.Sprint("-seed=", seed), "-duration=0")
					}
				})
			}
		})
	}
}

// operator acts on a member, its backup and the bucket, and records the member's state at several times.
type operator struct {
	history
	member *member
	bucket string
	// saved holds snapshot files of earlier states.
	saved   []string
	moments map[time.Time]state
	// histories counts the times that the member's history was replaced since the bucket was last empty.
	histories int
}

func (o *operator) run() {
	o.moments = map[time.Time]state{}
	o.start()
	o.write()
	o.settle()
	actions := []func(){o.restoreMember, o.restoreMember, o.restoreUnderNewToken, o.wipe, o.force, o.emptyBucket, o.restart, o.restart}
	o.Shuffle(len(actions), func(i, j int) { actions[i], actions[j] = actions[j], actions[i] })
	for _, action := range actions {
		stopped := o.IntN(2) == 0
		if stopped {
			o.backup.Kill()
			o.backup = nil
		}
		o.write()
		action()
		o.client = o.member.client
		o.write()
		if o.backup == nil {
			o.start()
		}
		o.settle()
		o.checkPast()
	}
	o.backup.stop(o.T)
}

func (o *operator) start() { o.backup = startBackup(o.T, o.cluster, o.bucket, quickTakeover) }

// write makes changes and records a moment after them. A source without a changelog dates a change when a
// running backup receives it, so that has to come first.
func (o *operator) write() {
	o.now = liveState(o.T, o.client)
	o.changes()
	if o.polled && o.backup != nil {
		o.backup.catchUp(o.T)
	}
	o.moments[time.Now()] = o.now
}

func (o *operator) restoreMember() {
	o.member.replace(o.T, o.saved[o.IntN(len(o.saved))])
	o.histories++
}

func (o *operator) restoreUnderNewToken() {
	o.cluster.Redefine("s1", func(p *runner.Process) {
		p.Args[slices.Index(p.Args, "--initial-cluster-token")+1] = "restored"
		o.member.flags = p.Args
	})
	o.restoreMember()
}

// wipe empties the member under a running backup. To a backup that starts later, it would be another cluster.
func (o *operator) wipe() {
	if o.backup == nil {
		o.start()
	}
	o.backup.catchUp(o.T)
	o.member.replace(o.T, "")
	o.histories++
}

func (o *operator) restart() { o.member.restart(o.T, func(string) {}) }

func (o *operator) force() {
	o.cluster.Redefine("s1", func(p *runner.Process) { p.Args = append(p.Args, "--force-new-cluster") })
	o.restart()
	o.cluster.Redefine("s1", func(p *runner.Process) { p.Args = p.Args[:len(p.Args)-1] })
	if !o.polled { // etcd has no generation, and a sole member loses nothing
		o.histories++
	}
}

func (o *operator) emptyBucket() {
	require.NoError(o.T, os.Rename(o.bucket, filepath.Join(o.TempDir(), "lost")))
	// The timelines of these snapshots are gone, so a backup would rightly refuse a cluster that was restored from one.
	o.saved = nil
	if o.histories = 0; o.backup != nil {
		o.backup.awaitLog(o.T, "the bucket has lost")
	}
}

// try returns the state that a restore writes, or false if it is refused.
func (o *operator) try(flags ...string) (state, bool) {
	path := filepath.Join(o.TempDir(), "restored.db")
	out, code := outcome(o.T, append([]string{"restore", "--from", o.bucket, "--output", path}, flags...)...)
	if code != 0 {
		require.Equal(o.T, 1, code, "%s", out)
		require.NoFileExists(o.T, path)
		return state{}, false
	}
	return fileState(o.T, path), true
}

// settle waits until the backup has the live state, and checks the restore of its end.
func (o *operator) settle() {
	o.backup.awaitRestorable(o.T, o.bucket, o.now)
	succeeds(o.T, "verify", "--from", o.bucket, endpoints(o.cluster))
	ranges := list(o.T, o.bucket)
	require.LessOrEqual(o.T, len(ranges), o.histories+1, "a timeline began without a reason")
	o.saved = append(o.saved, restore(o.T, o.bucket, fmt.Sprint("--timeline=", ranges[len(ranges)-1].Timeline)))
	got, restored := o.try()
	if require.Equal(o.T, len(ranges) == 1, restored, "%v", ranges); restored {
		require.Equal(o.T, o.now, got)
	}
}

// checkPast restores the new moments by time and by revision.
func (o *operator) checkPast() {
	for at, want := range o.moments {
		if got, restored := o.try(atTime(at)); restored {
			require.Equal(o.T, want.Keys, got.Keys, "at %v", at)
		}
		if got, restored := o.try(atRevision(want.Revision)); restored {
			require.True(o.T, slices.ContainsFunc(o.seen, func(seen observation) bool {
				return seen.Revision == want.Revision && reflect.DeepEqual(seen.Keys, got.Keys)
			}), "no history had these keys at revision %d: %v", want.Revision, got.Keys)
		}
	}
	clear(o.moments)
}
