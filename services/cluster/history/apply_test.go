package history

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

// racedStore serves transactions after another client has changed some keys. It refuses any that has the key "large".
type racedStore struct {
	grpc.ClientConnInterface
	modRevisions map[string]int64
	written      []string
	generation   uint64
}

func (s *racedStore) Invoke(_ context.Context, _ string, request, response any, _ ...grpc.CallOption) error {
	if now, ok := response.(*historyv1.ResolveTimeResponse); ok {
		now.Generation = s.generation
	}
	txn, ok := request.(*pb.TxnRequest)
	if !ok {
		return nil
	}
	result := response.(*pb.TxnResponse)
	if slices.ContainsFunc(txn.GetSuccess(),
		func(op *pb.RequestOp) bool { return string(op.GetRequestPut().GetKey()) == "large" }) {
		return status.Error(codes.Unknown, rpctypes.ErrRequestTooLarge.Error()) // as through grpc-proxy
	}
	if slices.ContainsFunc(txn.GetCompare(),
		func(c *pb.Compare) bool { return c.GetModRevision() != s.modRevisions[string(c.GetKey())] }) {
		return nil
	}
	for _, op := range txn.GetSuccess() {
		if put := op.GetRequestPut(); put != nil {
			s.written = append(s.written, string(put.GetKey()))
		}
		found := &pb.RangeResponse{}
		if revision := s.modRevisions[string(op.GetRequestRange().GetKey())]; revision != 0 {
			found.Kvs = []*mvccpb.KeyValue{{ModRevision: revision}}
		}
		result.Responses = append(result.Responses,
			&pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: found}})
	}
	result.Succeeded = true
	return nil
}

// plan returns a plan that has read the store and creates the keys.
func (s *racedStore) plan(t *testing.T, keys ...string) *Plan {
	t.Helper()
	p := NewPlan(&Cluster{Conn: s, Retry: retry}, Options{})
	_, err := p.cluster.head(t.Context(), Prefix(""))
	require.NoError(t, err)
	for _, key := range keys {
		require.NoError(t, p.AddWrite(Difference{Then: &mvccpb.KeyValue{Key: []byte(key), Value: []byte("old")}}))
	}
	return p
}

func TestApplySkipsKeysThatChangeWhileItRuns(t *testing.T) {
	store := &racedStore{modRevisions: map[string]int64{"raced": 9}}
	skipped := map[string]Action{}
	options := ApplyOptions{Skipped: func(s Step) { skipped[string(s.Key)] = s.Action }}
	outcome, err := store.plan(t, "a", "raced", "b", "large", "c").Apply(t.Context(), options)
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c"}, store.written)
	require.EqualValues(t, 3, outcome.Counts.Writes())
	require.Equal(t, map[string]Action{"raced": SkipConcurrent, "large": SkipTooLarge}, skipped)
}

func TestApplyRefusesAClusterThatWasRestoredMeanwhile(t *testing.T) {
	store := &racedStore{generation: 1}
	plan := store.plan(t, "a")
	store.generation++
	_, err := plan.Apply(t.Context(), ApplyOptions{})
	require.ErrorIs(t, err, ErrReplaced)
	require.Empty(t, store.written)
}

func TestWhichKeysWithALeaseAreWritten(t *testing.T) {
	key := func(name string, lease int64) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(name), Lease: lease}
	}
	for d, want := range map[Difference][3]Action{
		{Then: key("plain", 0)}:                           {Recreate, Recreate, Recreate},
		{Then: key("service", 0xa)}:                       {SkipLeased, Excluded, Recreate},
		{Then: key("lock/a", 0xa)}:                        {SkipLeased, Excluded, Recreate},
		{Now: key("held", 0xa)}:                           {SkipLeased, Excluded, Delete},
		{Then: key("taken", 0), Now: key("taken", 0xa)}:   {SkipLeased, Excluded, Revert},
		{Then: key("moved", 0xa), Now: key("moved", 0xb)}: {SkipLease, Excluded, SkipLease},
	} {
		got := [3]Action{SkipLeases.Decide(d), ExcludeLeases.Decide(d), IncludeLeases.Decide(d)}
		require.Equal(t, want, got, "%s", d.Key())
	}
}
