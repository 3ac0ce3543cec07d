package migrate

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func (s *side) save(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "saved.db")
	startProgram(t, "etcdctl", "--endpoints", s.Endpoints()[0], "snapshot", "save", file).succeeds(t)
	return file
}

// restoring returns the options that start a member from a snapshot.
func restoring(t *testing.T, program, file string) framework.Options {
	t.Helper()
	return framework.Options{Before: func(_ testing.TB, _ string, flags []string) {
		args := []string{"snapshot", "restore", file, "--bump-revision=0"}
		for _, name := range []string{"--data-dir", "--name", "--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls"} {
			args = append(args, name, flags[slices.Index(flags, name)+1])
		}
		startProgram(t, program, args...).succeeds(t)
	}}
}

// The target is claimed before it gets the first key, or learns how far the source is compacted.
func TestPhaseOfAnEmptyTarget(t *testing.T) {
	t.Parallel()
	m := simple(t)
	run := m.follow(t)
	r, _ := m.status(t)
	require.Equal(t, "following", r.Phase, "the source is empty too")
	run.Kill()

	m.source.compact(t, m.source.fill(t, "k/", 10, 10))
	r, _ = m.status(t)
	require.Equal(t, "copying", r.Phase)

	m.follow(t)
	r, _ = m.status(t)
	require.Equal(t, "following", r.Phase)
}

// The source has never been compacted, so each of its revisions is a complete state, but an old one.
func TestATargetBehindTheFirstSnapshotIsStillCopying(t *testing.T) {
	t.Parallel()
	for name, partsMax := range map[string]int32{"empty": 0, "old state": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := simple(t)
			m.source.fill(t, "k/", 1000, 1000)
			var parts atomic.Int32
			held := make(chan struct{})
			hold := sync.OnceFunc(func() { close(held) })
			run := m.through(m.source.Endpoints()[0], relay(t, m.target, func(ctx context.Context, p passage) error {
				keys := p.response == nil && len(decode(p.request, &migrationv1.ImportRequest{}).GetPart().GetData()) > 1000
				if keys && parts.Add(1) > partsMax {
					hold()
					<-ctx.Done()
				}
				return ctx.Err()
			})).start(t, "run")
			awaitClosed(t, held)
			run.Kill()
			phase := func() string {
				return startProgram(t, "holdfast", "migrate", "status", "--command-timeout=60s", "--to", m.target.Endpoints()[0]).succeeds(t)
			}
			restore := func() *process {
				return startProgram(t, "holdfast", "snapshot", "restore", m.target.save(t), "--data-dir", filepath.Join(t.TempDir(), "data"))
			}
			require.Contains(t, phase(), "copying")
			restore().fails(t, "still copying keys")

			m.follow(t)
			require.Contains(t, phase(), "following")
			restore().succeeds(t)
		})
	}
}

// The migrator and the target die during the first copy. Meanwhile the source deletes keys that were
// copied and keys that were not, and compacts.
func TestResumeDuringTheCopy(t *testing.T) {
	t.Parallel()
	m := simple(t)
	source, target := m.source, m.target
	source.grant(t, 1, 600)
	source.compact(t, source.fill(t, "k/", 2000, 1000))
	var parts atomic.Int32
	held := make(chan struct{})
	hold := sync.OnceFunc(func() { close(held) })
	run := m.through(source.Endpoints()[0], relay(t, target, func(ctx context.Context, p passage) error {
		large := p.response == nil && len(decode(p.request, &migrationv1.ImportRequest{}).GetPart().GetData()) > 100_000
		if large && parts.Add(1) > 4 {
			hold()
			<-ctx.Done()
		}
		return ctx.Err()
	})).start(t, "run")
	awaitClosed(t, held)
	run.Kill()
	r, _ := m.status(t)
	require.Equal(t, "copying", r.Phase)
	for key, count := range map[string]int64{"k/00000": 1, "k/01999": 0} {
		read := &pb.RangeRequest{Key: []byte(key), Serializable: true}
		require.Equal(t, count, call(t, target, target.Range, read).GetCount(), key)
	}
	require.Equal(t, source.leases(t), target.leases(t), "the leases arrive before the keys")
	startProgram(t, "holdfast", "snapshot", "restore", target.save(t), "--data-dir", filepath.Join(t.TempDir(), "data")).fails(t, "still copying keys")

	target.Kill(t, "s1", syscall.SIGKILL)
	source.deletePrefix(t, "k/0000")
	source.deletePrefix(t, "k/0199")
	source.compact(t, source.put(t, "k/00010", "changed", 0))
	source.put(t, "k/00001", "created again", 0)
	target.Start(t, "s1")
	require.False(t, target.writable(t))
	m.follow(t)
	m.requireEqual(t)
	m.requireSameHash(t)
}

func awaitClosed(t *testing.T, c chan struct{}) {
	t.Helper()
	await(t, "the step", func() bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	})
}

func TestCompactionPassesAStoppedMigrator(t *testing.T) {
	t.Parallel()
	m := simple(t)
	source, target := m.source, m.target
	source.grant(t, 1, 600)
	source.put(t, "leased", "", 1)
	source.fill(t, "k/", 30, 10)
	run := m.follow(t)
	compacted := source.put(t, "k/00029", "changed", 0)
	source.compact(t, compacted)
	await(t, "the target to compact", func() bool {
		return call(t, target, target.HashKV, &pb.HashKVRequest{}).GetCompactRevision() == compacted
	})
	// With one missed revision, the source compacts at a deletion. With more, that deletion is gone.
	for missed, prefix := range []string{"k/0000", "k/0001"} {
		run.Kill()
		compacted = source.deletePrefix(t, prefix)
		if missed > 0 {
			call(t, source, source.LeaseRevoke, &pb.LeaseRevokeRequest{ID: 1})
			source.grant(t, 2, 700)
			compacted = source.put(t, "k/00020", "changed", 2)
		}
		source.compact(t, compacted)
		last := source.put(t, prefix+"5", "created again", 0)
		run = m.follow(t)
		run.Await(t, "continuing from a new snapshot")
		await(t, "the leases", func() bool { return target.leases(t)[int64(missed+1)] > 0 })
		m.requireEqual(t)
		m.requireSameHash(t)
		require.Equal(t, source.keys(t, compacted), target.keys(t, compacted))
		require.Equal(t, events(t, source.watch(t, last), last), events(t, target.watch(t, last), last))
	}

	second := m.follow(t)
	run.fails(t, "has taken over")
	// A snapshot of a target that follows is a past state of the source, and is writable when restored.
	restored := between(source, newSide(t, framework.Standalone(t, restoring(t, "holdfast", target.save(t)))))
	restored.requireEqual(t)
	require.True(t, restored.target.writable(t))
	restored.start(t, "run").fails(t, "the target is not empty")
	second.Kill()

	m.start(t, "cutover").succeeds(t)
	target.put(t, "after", "the cutover", 2)
	back := between(newSide(t, framework.Etcd(t, restoring(t, "etcdutl", target.save(t)))), target)
	back.requireEqual(t)
	require.True(t, back.source.writable(t))
}

// A member of the target misses a part of the import, receives a snapshot, and takes over from the leader.
func TestTargetMembersFail(t *testing.T) {
	t.Parallel()
	cluster := framework.StandaloneCluster(t, framework.Options{Args: []string{"--snapshot-count=5", "--snapshot-catchup-entries=1"}})
	m := between(startEtcd(t, framework.Options{}), newSide(t, cluster))
	source := m.source
	source.grant(t, 1, 600)
	source.compact(t, source.fill(t, "k/", 200, 10))
	m.follow(t)
	third := sideAt(t, cluster, cluster.ClientURL("s3"))
	await(t, "a member to need a snapshot", func() bool {
		cluster.Kill(t, "s3", syscall.SIGKILL)
		for range 20 {
			source.put(t, "leased", "", 1)
			m.awaitRevision(t)
		}
		cluster.Start(t, "s3")
		between(source, third).awaitRevision(t)
		return strings.Contains(cluster.Output(t), "snapshot installed")
	})
	id := call(t, third, third.Status, &pb.StatusRequest{}).GetHeader().GetMemberId()
	await(t, "the member to lead", func() bool {
		for _, endpoint := range cluster.Endpoints() {
			voter := sideAt(t, cluster, endpoint)
			_, _ = voter.MoveLeader(voter.ctx(t), &pb.MoveLeaderRequest{TargetID: id}) // only the leader accepts it
		}
		return call(t, third, third.Status, &pb.StatusRequest{}).GetLeader() == id
	})
	cluster.Kill(t, "s1", syscall.SIGKILL)
	m.target = third
	source.fill(t, "later/", 10, 10)
	m.awaitRevision(t)
	require.False(t, third.writable(t))

	cluster.Kill(t, "s2", syscall.SIGKILL)
	cluster.Kill(t, "s3", syscall.SIGKILL)
	source.deletePrefix(t, "k/001")
	cluster.StartAll(t, "s1", "s2", "s3")
	m.awaitRevision(t)
	m.start(t, "cutover").succeeds(t)
	m.requireEqual(t)
	m.requireSameHash(t)
	m.requireWritable(t, false, true)
}
