package node_test

import (
	"fmt"
	"math"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// Each member holds all changes of a deletion in memory at once, and does so again if it restarts
// before finishing. The memory per key, beyond its index entry, therefore limits how many keys can
// be deleted.
func TestMemoryOfALargeDeletion(t *testing.T) {
	const keys, liveMax, allocatedMax = 50_000, 270, 700 // the race detector adds a third to what is allocated
	s, err := store.Open(filepath.Join(t.TempDir(), "db"), store.Options{
		// No commit may run meanwhile. Timed commits start at multiples of the interval, so even a long one can be due.
		NoSync: true, CommitInterval: math.MaxInt64, CommitOps: 1 << 30, CommitBytes: 1 << 30, MaxPendingBytes: 1 << 30,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close(t.Context())) }()
	machine := apply.New()
	machine.Waits = func(uint64) bool { return false }
	run := func(commands ...*journalv1.Command) apply.Result {
		values, err := s.Reader()
		require.NoError(t, err)
		defer values.Close()
		result, err := machine.Apply(machine.Index()+1, 1, &journalv1.Entry{Version: apply.EntryVersion, Commands: commands}, values)
		require.NoError(t, err)
		b := result.Batch
		require.NoError(t, s.Apply(store.Batch{Index: b.Index, Term: b.Term, Writes: b.Writes, Encoded: b.Encoded}))
		return result
	}
	puts := make([]*journalv1.Command, keys)
	for i := range puts {
		puts[i] = put(t, 1, fmt.Sprintf("/registry/pods/default/pod-%08d", i))
	}
	run(puts...)
	clear(puts)
	require.NoError(t, s.Flush(t.Context()))
	run(put(t, 1, "/last"))
	require.NoError(t, s.Flush(t.Context())) // nothing holds on to the puts any more
	all := encoded(t, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})

	before := memory()
	result := run(&journalv1.Command{Id: 1, Command: &journalv1.Command_DeleteRange{DeleteRange: all}})
	after := memory()
	require.Len(t, packed.Decode(result.Revisions...)[0].Events, keys+1)
	runtime.KeepAlive(machine)
	live, allocated := (after.HeapAlloc-before.HeapAlloc)/keys, (after.TotalAlloc-before.TotalAlloc)/keys
	t.Logf("%d bytes a key, and %d allocated on the way", live, allocated)
	require.Less(t, int(live), liveMax)
	require.Less(t, int(allocated), allocatedMax)
}

// memory collects twice, because what is in a sync.Pool, such as the pages of bbolt's last commit, survives one collection.
func memory() (stats runtime.MemStats) {
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return stats
}

// BenchmarkRevoke applies the revocation of a lease with 200,000 keys. No other write is applied meanwhile. An
// expiry takes the same path.
func BenchmarkRevoke(b *testing.B) {
	const keys, id = 200_000, 7
	encode := func(m proto.Message) []byte {
		data, err := proto.Marshal(m)
		require.NoError(b, err)
		return data
	}
	fill := []*journalv1.Command{{Command: &journalv1.Command_LeaseGrant{LeaseGrant: encode(&pb.LeaseGrantRequest{ID: id, TTL: 60})}}}
	for i := range keys {
		key := fmt.Appendf(nil, "/registry/events/default/%08d", i*7919%keys) // not in key order
		fill = append(fill, &journalv1.Command{Command: &journalv1.Command_Put{Put: encode(&pb.PutRequest{Key: key, Lease: id})}})
	}
	revoke := &journalv1.Command{Command: &journalv1.Command_LeaseRevoke{LeaseRevoke: encode(&pb.LeaseRevokeRequest{ID: id})}}
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		machine := apply.New()
		_, err := machine.Apply(1, 1, &journalv1.Entry{Version: apply.EntryVersion, Commands: fill}, nil)
		require.NoError(b, err)
		machine.View() // a running node always has one, so the trees are copied on write
		runtime.GC()
		b.StartTimer()
		result, err := machine.Apply(2, 1, &journalv1.Entry{Version: apply.EntryVersion, Commands: []*journalv1.Command{revoke}}, nil)
		require.NoError(b, err)
		require.Len(b, result.Batch.Writes, keys)
	}
}
