package node_test

import (
	"io"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// An outcome is handed out when a view with the change is published and the feed has it, and not before.
func TestOutcomesComeAfterViewAndFeed(t *testing.T) {
	b := start(t, t.TempDir())
	defer b.close()
	b.waiting.seen = func(o apply.Outcome) {
		view, err := b.node.Current()
		require.NoError(t, err)
		defer view.Release()
		require.GreaterOrEqual(t, view.KV.Revision(), o.Revision)
		_, head := b.ring.Span()
		require.GreaterOrEqual(t, head, o.Revision)
		got, err := view.KV.Range(&pb.RangeRequest{Key: []byte("a")}, view.Values)
		require.NoError(t, err)
		require.Len(t, got.GetKvs(), 1)
	}
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1), entry(t, 2, 1, put(t, 7, "a"), put(t, 8, "b")), entry(t, 3, 2)}))
	require.Len(t, b.waiting.resolved, 2)
	require.EqualValues(t, 2, b.waiting.resolved[0].Revision)
	require.EqualValues(t, 3, b.waiting.resolved[1].Revision)
	require.Equal(t, []uint64{2}, b.waiting.terms, "the term comes after the outcomes of the round")
}

// After a restart the log is handed in again from before the consistent index: nothing is applied twice.
func TestEntriesAreAppliedOnce(t *testing.T) {
	dir := t.TempDir()
	b := start(t, dir)
	entries := []*raftpb.Entry{entry(t, 1, 1, put(t, 1, "a")), entry(t, 2, 1, put(t, 2, "b")), entry(t, 3, 1, put(t, 3, "c"))}
	require.NoError(t, b.node.Apply(entries[:2]))
	require.NoError(t, b.node.Apply(entries[:2]), "also within one run")
	b.close()
	b = start(t, dir)
	defer b.close()
	require.EqualValues(t, 2, b.index)
	require.NoError(t, b.node.Apply(entries))
	require.Len(t, b.waiting.resolved, 1)
	require.EqualValues(t, 4, b.waiting.resolved[0].Revision)
	from, to := b.ring.Span()
	require.Equal(t, []int64{3, 4}, []int64{from, to})
}

// An installed snapshot takes the place of everything: the feed says so, outcomes up to it are given up, readers of the old
// state read on, and readers that wait for its index go on.
func TestSnapshotInstall(t *testing.T) {
	source := start(t, t.TempDir())
	var entries []*raftpb.Entry
	for i := uint64(1); i <= 5; i++ {
		entries = append(entries, entry(t, i, 1, put(t, i, "k")))
	}
	require.NoError(t, source.node.Apply(entries))
	dbSnapshot, err := source.node.DBSnapshot(t.Context())
	require.NoError(t, err)
	dir := t.TempDir()
	path := filepath.Join(dir, "incoming")
	writeSnapshot(t, path, dbSnapshot)
	require.NoError(t, dbSnapshot.Close())
	source.close()

	b := start(t, dir)
	defer b.close()
	require.NoError(t, b.node.Apply(entries[:1]))
	b.raft.index = 5
	old, err := b.node.Current()
	require.NoError(t, err)
	cursor := b.ring.Cursor(outbox.Origin{Leadership: new(raftnode.Node).Leadership}, 1<<20)
	revision := make(chan int64, 1)
	go func() {
		view, err := b.node.Linearize(t.Context())
		if err == nil {
			revision <- view.KV.Revision()
			view.Release()
		}
	}()
	require.NoError(t, b.node.InstallSnapshot(t.Context(), &raftpb.SnapshotMetadata{}, path))
	require.EqualValues(t, 6, <-revision)
	require.Equal(t, []uint64{5}, b.waiting.jumped)
	message, _ := cursor.Next()
	require.True(t, message.GetReset_())
	require.EqualValues(t, 6, message.GetHeadRevision())

	got, err := old.KV.Range(&pb.RangeRequest{Key: []byte("k")}, old.Values)
	require.NoError(t, err)
	require.EqualValues(t, 2, got.GetKvs()[0].GetModRevision())
	old.Release()
}

// Once closed, the node hands out no view, also if a round of apply ends later.
func TestAViewPublishedAfterCloseIsReleased(t *testing.T) {
	b := start(t, t.TempDir())
	b.end()
	b.node.Close()
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1, put(t, 1, "a"))}))
	_, err := b.node.Current()
	require.Error(t, err)
	b.close()
}

// An idle node keeps no old transaction of the database open: the published view moves to each commit.
func TestIdleViewsFollowCommits(t *testing.T) {
	b := start(t, t.TempDir())
	defer b.close()
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1, put(t, 1, "a"))}))
	require.NoError(t, b.store.Flush(t.Context()))
	require.Eventually(t, func() bool {
		view, err := b.node.Current()
		require.NoError(t, err)
		defer view.Release()
		return view.Values.(*store.Reader).Generation() == b.store.Generation()
	}, 10*time.Second, time.Millisecond)
}

func writeSnapshot(t *testing.T, path string, dbSnapshot io.WriterTo) {
	t.Helper()
	f, err := os.Create(filepath.Clean(path))
	require.NoError(t, err)
	_, err = dbSnapshot.WriteTo(f)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// An entry that failed half-way never counts as applied, also if a compaction was under way: the next start applies it.
func TestAFailedEntryIsAppliedAfterARestart(t *testing.T) {
	dir := t.TempDir()
	b := start(t, dir)
	b.end() // steps are taken by hand
	compact := &journalv1.Command{Id: 3, Command: &journalv1.Command_Compact{Compact: encoded(t, &pb.CompactionRequest{Revision: 3})}}
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1, put(t, 1, "a")), entry(t, 2, 1, put(t, 2, "a")), entry(t, 3, 1, compact)}))
	add, err := member.ConfChange(member.Add, &journalv1.MemberContext{Id: 4, MemberId: 2, PeerUrls: []string{"http://127.0.0.1:2380"}})
	require.NoError(t, err)
	change := entry(t, 4, 1)
	change.Type, change.Data = raftpb.EntryConfChangeV2.Enum(), encoded(t, add)
	b.raft.stopped = true
	require.ErrorIs(t, b.node.Apply([]*raftpb.Entry{change}), raftnode.ErrStopped)
	b.node.Refresh()
	for more := true; more; {
		more, err = b.node.Step()
		require.NoError(t, err)
	}
	view, err := b.node.Current()
	require.NoError(t, err)
	require.EqualValues(t, 3, view.Index)
	view.Release()
	b.close()

	b = start(t, dir)
	defer b.close()
	require.EqualValues(t, 3, b.index)
	require.NoError(t, b.node.Apply([]*raftpb.Entry{change}))
}

// Who votes is durable before anybody hears of it: the member that was removed ends then, and cannot vote for one that forgot that.
func TestMembersChangeDurably(t *testing.T) {
	b := start(t, t.TempDir())
	defer b.close()
	add, err := member.ConfChange(member.Add, &journalv1.MemberContext{Id: 4, MemberId: 2, PeerUrls: []string{"http://127.0.0.1:2380"}})
	require.NoError(t, err)
	change := entry(t, 2, 1)
	change.Type, change.Data = raftpb.EntryConfChangeV2.Enum(), encoded(t, add)
	b.waiting.seen = func(apply.Outcome) { require.EqualValues(t, 2, b.store.Durable()) }
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1), change}))
	require.Len(t, b.waiting.resolved, 1)
}

// closing is a reader whose database is being closed.
type closing struct{ node.Reader }

func (closing) Stored(err *error) iter.Seq2[[]byte, []byte] {
	return func(func(key, value []byte) bool) { *err = store.ErrClosed }
}

// A hash that the end of the process cuts short does not say that changes are missing.
func TestAHashThatIsCutShortFindsNoDamage(t *testing.T) {
	b := start(t, t.TempDir())
	defer b.close()
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1, put(t, 1, "k"))}))
	view, err := b.node.Current()
	require.NoError(t, err)
	defer view.Release()
	_, err = (&node.View{View: view.View, Values: closing{view.Values}}).Hash(t.Context(), 0)
	require.ErrorIs(t, err, store.ErrClosed)
	require.NotErrorIs(t, err, mvcc.ErrBucketOrder)
}
