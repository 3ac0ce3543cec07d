package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"iter"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/api"
)

// clusterState reads a cluster at one revision.
type clusterState struct {
	cluster *Cluster
	point   Point
	keys    api.Range
}

// at returns the state at a revision that the cluster has reached.
func (c *Cluster) at(revision int64, keys api.Range) *clusterState {
	return &clusterState{cluster: c, point: Point{ClusterID: c.id, Revision: revision}, keys: keys}
}

func (s *clusterState) Point() Point { return s.point }

// LeaseTTL returns 0, because a cluster keeps no history of leases.
func (*clusterState) LeaseTTL(int64) int64 { return 0 }

func (s *clusterState) Scan(ctx context.Context) iter.Seq2[*mvccpb.KeyValue, error] {
	return Sequence(func(emit func(*mvccpb.KeyValue) bool) error {
		return s.explain(ctx, s.cluster.Scan(ctx, s.keys, s.point.Revision, emit))
	})
}

func (s *clusterState) Get(ctx context.Context, keys [][]byte) ([]*mvccpb.KeyValue, error) {
	found, err := s.cluster.Get(ctx, keys, s.point.Revision)
	return found, s.explain(ctx, err)
}

// explain turns the error for a compacted revision into a *CutError, and returns any other unchanged.
func (s *clusterState) explain(ctx context.Context, err error) error {
	if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return err
	}
	// Only a watch says where the history begins.
	q := Query{Keys: s.keys, Since: s.point.Revision - 1, Until: s.point.Revision}
	replayErr := s.cluster.replay(ctx, q, nil, func(*mvccpb.Event) bool { return false })
	if cut, ok := errors.AsType[*CutError](replayErr); ok {
		return cut
	}
	return cmp.Or[error](replayErr, &CutError{Oldest: s.point.Revision + 1})
}

// Scan passes the keys at a revision to emit, in order, until that returns false. It returns etcd's errors.
func (c *Cluster) Scan(ctx context.Context, keys api.Range, revision int64, emit func(*mvccpb.KeyValue) bool) error {
	kv := pb.NewKVClient(c.Conn)
	request := &pb.RangeRequest{Key: []byte(keys.Key), RangeEnd: []byte(keys.End), Revision: revision}
	handle := func(page *pb.RangeResponse) bool {
		for _, found := range page.GetKvs() {
			if !emit(found) || keys.End == "" {
				return false
			}
			request.Key = append(bytes.Clone(found.GetKey()), 0)
		}
		return true
	}
	err := c.receive(ctx, "read keys", func(ctx context.Context) (func() (*pb.RangeStreamResponse, error), error) {
		stream, err := kv.RangeStream(ctx, request)
		return func() (*pb.RangeStreamResponse, error) { return stream.Recv() }, err
	}, func(r *pb.RangeStreamResponse) bool { return handle(r.GetRangeResponse()) })
	if errors.Is(err, io.EOF) {
		return nil
	} else if status.Code(err) != codes.Unimplemented {
		return err
	}
	// etcd before 3.7 has only pages. They are the second choice, because each one counts all remaining keys.
	const pageKeysMax = 4096
	for size := pageKeysFirst; ; {
		request.Limit = int64(size)
		page, err := c.call(ctx, "read keys", kv.Range, request)
		if err != nil || !handle(page) || !page.GetMore() {
			return err
		}
		size = nextPageSize(size, proto.Size(page), pageKeysMax)
	}
}

// pageKeysFirst is the size of a first page, before the size of the values is known.
const pageKeysFirst = 8

// nextPageSize returns the number of keys for the page after one with the given keys and bytes.
func nextPageSize(keys, bytes, keysMax int) int {
	const pageBytes = 4 << 20
	return max(1, min(2*keys, keysMax, keys*pageBytes/max(bytes, 1)))
}

// Get reads single keys at a revision, or at the current one for 0. A key that did not exist is nil.
// It returns etcd's errors.
func (c *Cluster) Get(ctx context.Context, keys [][]byte, revision int64) ([]*mvccpb.KeyValue, error) {
	txn := &pb.TxnRequest{}
	for _, key := range keys {
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, Revision: revision}}})
	}
	response, err := c.call(ctx, "read keys", pb.NewKVClient(c.Conn).Txn, txn)
	if half := len(keys) / 2; exceedsLimit(err) && half > 0 {
		first, err := c.Get(ctx, keys[:half], revision)
		if err != nil {
			return nil, err
		}
		second, err := c.Get(ctx, keys[half:], revision)
		return append(first, second...), err
	}
	found := make([]*mvccpb.KeyValue, len(keys))
	for i, r := range response.GetResponses() {
		if kvs := r.GetResponseRange().GetKvs(); len(kvs) > 0 {
			found[i] = kvs[0]
		}
	}
	return found, err
}

// exceedsLimit reports whether a cluster refused a transaction for its --max-txn-ops or --max-request-bytes.
func exceedsLimit(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCTooManyOps) || errors.Is(err, rpctypes.ErrGRPCRequestTooLarge)
}

// Count returns the number of keys in a state of a cluster. It returns -1 for a backup, which would have to read them.
func Count(ctx context.Context, state State) (int64, error) {
	s, ok := state.(*clusterState)
	if !ok {
		return -1, nil
	}
	request := &pb.RangeRequest{
		Key: []byte(s.keys.Key), RangeEnd: []byte(s.keys.End), Revision: s.point.Revision, CountOnly: true,
	}
	response, err := s.cluster.call(ctx, "count keys", pb.NewKVClient(s.cluster.Conn).Range, request)
	return response.GetCount(), s.explain(ctx, err)
}
