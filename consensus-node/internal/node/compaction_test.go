package node_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// A compaction changes no key, and followers hear of it all the same.
func TestFollowersHearOfACompaction(t *testing.T) {
	b := start(t, t.TempDir())
	defer b.close()
	compact := &journalv1.Command{Id: 3, Command: &journalv1.Command_Compact{Compact: encoded(t, &pb.CompactionRequest{Revision: 2})}}
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1, put(t, 1, "a")), entry(t, 2, 1, put(t, 2, "a"))}))
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 3, 1, compact)}))
	require.Equal(t, outbox.State{Head: 3, Compact: 2, AuthVersion: 2}, b.ring.State()) // auth revision 1, disabled
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	require.NoError(t, b.node.AwaitCompacted(ctx, 2))
}

// A compaction that is cut short after any step, committed or not, goes on after the restart and frees in the end what one without a
// break frees.
func TestACompactionGoesOnAfterACrash(t *testing.T) {
	const keys, perEntry = 3500, 125 // some steps' worth
	source := t.TempDir()
	b := start(t, source)
	b.end() // steps are taken by hand
	index := uint64(0)
	fill := func(value string) {
		for first := 0; first < keys; first += perEntry {
			index++
			var commands []*journalv1.Command
			for i := range perEntry {
				request := &pb.PutRequest{Key: fmt.Appendf(nil, "k%05d", first+i), Value: []byte(value)}
				commands = append(commands, &journalv1.Command{Id: 1, Command: &journalv1.Command_Put{Put: encoded(t, request)}})
			}
			require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, index, 1, commands...)}))
		}
	}
	fill("old")
	fill("new")
	index++
	compact := &pb.CompactionRequest{Revision: 2 * keys} // below the last put: the last key keeps both its values
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, index, 1,
		&journalv1.Command{Id: 2, Command: &journalv1.Command_Compact{Compact: encoded(t, compact)}})}))
	require.NoError(t, b.store.Flush(t.Context()))
	dbSnapshot := filepath.Join(source, "db")
	steps := 0
	for {
		// The process is killed here: the next one has the file as it is now.
		dir := t.TempDir()
		data, err := os.ReadFile(dbSnapshot)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "db"), data, 0o600))
		resumed := start(t, dir)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		require.NoError(t, resumed.node.AwaitCompacted(ctx, compact.Revision))
		cancel()
		require.Equal(t, keys+1, revisions(t, resumed.store), "after %d steps", steps)
		resumed.close()
		done, err := b.node.CompactStep()
		require.NoError(t, err)
		steps++
		require.NoError(t, b.store.Flush(t.Context()))
		if done {
			break
		}
	}
	require.Greater(t, steps, 3)
	require.Equal(t, keys+1, revisions(t, b.store))
	b.close()
}

// A caller waiting for a compaction is not starved by later compactions, and is not notified before
// its own is done.
func TestACompactionEndsWhileOthersCome(t *testing.T) {
	const keys, batch = 100, 10
	b := startWith(t, t.TempDir(), func(cfg *node.Config) { cfg.CompactBatch = batch })
	b.end() // steps are taken by hand
	defer b.close()
	index := uint64(0)
	write := func(command *journalv1.Command) {
		index++
		require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, index, 1, command)}))
	}
	compact := func(revision int64) *journalv1.Command {
		return &journalv1.Command{Id: 1, Command: &journalv1.Command_Compact{Compact: encoded(t, &pb.CompactionRequest{Revision: revision})}}
	}
	revision := int64(1)
	for i := range 2 * keys {
		write(put(t, 1, fmt.Sprintf("k%02d", i%keys)))
		revision++
	}
	write(compact(revision))
	awaited := revision
	ended, cancel := context.WithCancel(t.Context())
	cancel() // who waits with it hears how far it is now
	steps := 0
	for ; b.node.AwaitCompacted(ended, awaited) != nil; steps++ {
		require.Less(t, steps, 5*keys/batch)
		write(put(t, 1, "k50"))
		revision++
		write(compact(revision))
		_, err := b.node.CompactStep()
		require.NoError(t, err)
	}
	require.LessOrEqual(t, revisions(t, b.store), keys+steps, "nothing is left of what was obsolete then")
	require.Error(t, b.node.AwaitCompacted(ended, revision))
}

// Compaction pauses for longer while entries are being applied.
func TestCompactionYieldsToWrites(t *testing.T) {
	const pause = time.Hour
	b := startWith(t, t.TempDir(), func(cfg *node.Config) { cfg.CompactBatch, cfg.CompactSleep = 1, pause })
	b.end()
	defer b.close()
	for i := uint64(1); i <= 10; i++ {
		require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, i, 1, put(t, i, "k"))}))
	}
	compact := &journalv1.Command{Id: 3, Command: &journalv1.Command_Compact{Compact: encoded(t, &pb.CompactionRequest{Revision: 10})}}
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 11, 1, compact)}))
	step := func() time.Duration {
		done, err := b.node.CompactStep()
		require.NoError(t, err)
		require.False(t, done)
		return b.node.CompactWait()
	}
	require.Greater(t, step(), 2*pause)
	require.LessOrEqual(t, step(), pause)
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 12, 1, put(t, 12, "k"))}))
	require.Greater(t, step(), 2*pause)
	require.LessOrEqual(t, step(), pause)
}

// However much is written, and however busy the disk is with it, compaction keeps up: what it leaves would fill the quota.
func TestCompactionKeepsUpWithWrites(t *testing.T) {
	const keys, batch, rounds = 100, 10, 100
	testutil.Simulate(t, func(t *testing.T) {
		b := startWith(t, t.TempDir(), func(cfg *node.Config) {
			cfg.CompactBatch, cfg.Busy = batch, func() bool { return true }
		})
		defer b.close()
		for i := range uint64(rounds) {
			var commands []*journalv1.Command
			for k := range 5 * batch {
				commands = append(commands, put(t, 1, fmt.Sprint("k", (int(i)*5*batch+k)%keys)))
			}
			compact := &pb.CompactionRequest{Revision: int64(i)*5*batch + 2}
			commands = append(commands, &journalv1.Command{Id: 2, Command: &journalv1.Command_Compact{Compact: encoded(t, compact)}})
			require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, i+1, 1, commands...)}))
			time.Sleep(node.DefaultCompactSleep) // the clock is the test's own
			require.Less(t, revisions(t, b.store), 5*keys, "after %d rounds", i+1)
		}
	})
}

func revisions(t *testing.T, s *store.Store) (n int) {
	t.Helper()
	reader, err := s.Reader()
	require.NoError(t, err)
	defer reader.Close()
	var damage error
	for range reader.Stored(&damage) {
		n++
	}
	require.NoError(t, damage)
	return n
}

// Compaction runs in batches of the given size, pauses after each, and waits while the store is
// busy. Entries are applied between batches, and waiters are notified at the end.
func TestCompactionPaces(t *testing.T) {
	const waitsMost = 10 // for a store that is merely busy
	var busy, full atomic.Bool
	busy.Store(true)
	full.Store(true)
	const pause = 20 * time.Millisecond
	b := startWith(t, t.TempDir(), func(cfg *node.Config) {
		cfg.CompactBatch, cfg.CompactSleep, cfg.Busy, cfg.Full = 10, pause, busy.Load, full.Load
	})
	defer b.close()
	const puts = 100
	for i := uint64(1); i <= puts; i++ {
		require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, i, 1, put(t, i, "k"))}))
	}
	compact := &journalv1.Command{Id: 3, Command: &journalv1.Command_Compact{Compact: encoded(t, &pb.CompactionRequest{Revision: puts + 1})}}
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, puts+1, 1, compact)}))
	stored := func() (n int) {
		view, err := b.node.Current()
		require.NoError(t, err)
		defer view.Release()
		var damage error
		for range view.Values.Stored(&damage) {
			n++
		}
		require.NoError(t, damage)
		return n
	}
	short, cancel := context.WithTimeout(t.Context(), 3*pause)
	defer cancel()
	require.ErrorIs(t, b.node.AwaitCompacted(short, puts+1), context.DeadlineExceeded, "it waits while the store is busy")
	require.Equal(t, puts, stored())
	time.Sleep(2 * waitsMost * pause)
	require.Equal(t, puts, stored(), "for as long as there is no room")
	full.Store(false)
	left := puts
	drops := func() bool { left = stored(); return left < puts }
	require.Eventually(t, drops, 10*time.Second, time.Millisecond, "but not for ever")

	busy.Store(false)
	start := time.Now()
	require.Zero(t, left%10, "a step drops as much as it may")
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, puts+2, 1, put(t, 7, "other"))}), "entries go between the steps")
	ctx, cancel2 := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel2()
	require.NoError(t, b.node.AwaitCompacted(ctx, puts+1))
	require.Equal(t, 2, stored())
	require.GreaterOrEqual(t, time.Since(start), time.Duration(left/10-1)*pause, "a rest after each step")
}
