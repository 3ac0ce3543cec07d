package changefeed

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// A watch gets what a change replaced although a compaction overtook the look-up, for as long as it is stored.
func TestPreviousValuesOutliveTheirCompaction(t *testing.T) {
	database, err := store.Open(filepath.Join(t.TempDir(), "db"), store.Options{NoSync: true, CommitInterval: time.Millisecond})
	require.NoError(t, err)
	defer func() { require.NoError(t, database.Close(t.Context())) }()
	state, index := mvcc.New(), uint64(0)
	write := func(_ any, effects mvcc.Effects, err error) {
		t.Helper()
		require.NoError(t, err)
		index++
		require.NoError(t, database.Apply(store.Batch{Index: index, Term: 1, Writes: effects.Writes}))
	}
	at := func(key string, modRevision int64) *mvccpb.KeyValue {
		t.Helper()
		reader, err := node.Database(database).Reader()
		require.NoError(t, err)
		defer reader.Close()
		data, err := valueAt(&node.View{View: &apply.View{KV: state.View()}, Values: reader}, []byte(key), modRevision)
		require.NoError(t, err)
		if data == nil {
			return nil
		}
		kv := &mvccpb.KeyValue{}
		require.NoError(t, proto.Unmarshal(data, kv))
		return kv
	}
	put := func(key, value string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
	}
	txn := func(ops ...*pb.RequestOp) { write(state.Txn(&pb.TxnRequest{Success: ops}, mvcc.Env{SkipReads: true})) }
	txn(put("changed", "1"), put("deleted", "2"), put("kept", "3")) // revision 2
	txn(put("changed", "4"))
	write(state.DeleteRange(&pb.DeleteRangeRequest{Key: []byte("deleted")}, mvcc.Env{SkipReads: true}))
	require.NoError(t, state.Compact(4))

	require.Equal(t, "1", string(at("changed", 2).GetValue()))
	require.Equal(t, "2", string(at("deleted", 2).GetValue()))
	require.Equal(t, "3", string(at("kept", 2).GetValue()))
	require.Equal(t, "4", string(at("changed", 3).GetValue()))
	require.Nil(t, at("deleted", 4), "nothing is left by a deletion")
	require.Nil(t, at("changed", 1))

	for done := false; !done; {
		var drop []mvcc.Drop
		drop, done = state.CompactStep(1, 1)
		require.NoError(t, database.Apply(store.Batch{Index: index, Term: 1, Drop: drop}))
	}
	require.Nil(t, at("changed", 2))
	require.Nil(t, at("deleted", 2))
	require.Equal(t, "3", string(at("kept", 2).GetValue()))
}

// A message of the past has at least one revision, and nothing is read for it that it has no time for.
func TestThePastIsReadOnce(t *testing.T) {
	state := mvcc.New()
	for range 3 {
		_, _, err := state.Put(&pb.PutRequest{Key: []byte("k")}, mvcc.Env{})
		require.NoError(t, err)
	}
	_, _, err := state.DeleteRange(&pb.DeleteRangeRequest{Key: []byte("k")}, mvcc.Env{})
	require.NoError(t, err)
	var keys mvcc.Ranges
	keys.Add([]byte("k"), nil)
	past, err := state.View().Past(&keys, 1, 5)
	require.NoError(t, err)
	values := &leaving{left: 3, leave: func() {}}
	view := &node.View{View: &apply.View{KV: state.View()}, Values: values}
	fill := func(until time.Time, want int64) message {
		m := message{bytesMax: feedBytesMax}
		reached, ok, err := m.fill(past, view, until)
		require.NoError(t, err)
		require.True(t, ok)
		require.Equal(t, want, reached)
		return m
	}
	require.Len(t, fill(time.Time{}, 2).revisions, 1)
	rest := fill(time.Now().Add(time.Hour), 5).revisions
	require.Len(t, rest, 3)
	require.Zero(t, values.left)
	require.Equal(t, "any", string(rest[1].GetEvents()[0].GetKv()))
	deletion := rest[2].GetEvents()[0]
	require.True(t, deletion.GetDeleted())
	require.EqualValues(t, 4, deletion.GetPreviousModRevision())
	require.Equal(t, dbformat.Encode(&mvccpb.KeyValue{Key: []byte("k"), ModRevision: 5}), deletion.GetKv())
}

// leaving is a database whose reader loses its client when it has given so many values.
type leaving struct {
	node.Reader
	left  int
	leave context.CancelFunc
}

func (l *leaving) next() {
	if l.left--; l.left == 0 {
		l.leave()
	}
}

func (l *leaving) Value(mvcc.Revision) (*mvccpb.KeyValue, error) {
	l.next()
	return &mvccpb.KeyValue{Key: []byte("k")}, nil
}

func (*leaving) Expand(dst, row []byte) ([]byte, error) { return append(dst, row...), nil }

func (l *leaving) Row(mvcc.Revision) ([]byte, error) {
	l.next()
	return []byte("any"), nil
}

// A lookup of previous values stops when its hub has gone.
func TestLookUpsEndWithTheirHubs(t *testing.T) {
	state := mvcc.New()
	_, _, err := state.Put(&pb.PutRequest{Key: []byte("k")}, mvcc.Env{})
	require.NoError(t, err)
	keys := slices.Repeat([]*consensusv1.KeyAt{{Key: []byte("k"), ModRevision: state.View().Revision()}}, 10)
	ctx, leave := context.WithCancel(t.Context())
	values := &leaving{left: 3, leave: leave}
	_, err = valuesAt(ctx, &node.View{View: &apply.View{KV: state.View()}, Values: values}, keys, previousBytesMax)
	require.ErrorIs(t, err, context.Canceled)
	require.Zero(t, values.left)
}
