package migrate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
)

// The key spaces are compared by reading them, because HashKV also covers compacted history, which releases
// of etcd keep differently. Reading all keys takes too long for the cutover's write pause. It happens before
// the source is fenced (made read-only), and afterwards only the keys that have changed since are read again.

// A page of keys grows or shrinks to about pageBytes. Its values may be far larger than those of
// the last page, so pageKeysMax is what bounds the source's memory.
const (
	pageKeysFirst = 16
	pageKeysMax   = 500
	pageBytes     = 4 << 20
)

// Single keys are read in transactions, which costs both sides far less than a call for each. etcd's
// default limit is 128 operations.
const (
	txnRanges      = 128
	txnKeyBytes    = 256 << 10
	concurrentTxns = 4
)

// errDiffers is returned, wrapped, if the key spaces are not equal.
var errDiffers = errors.New("the target differs from the source")

// errPageTimeout is returned for a page of several keys that did not arrive in time.
var errPageTimeout = errors.New("reading a page of keys timed out")

// keyAfter returns the lowest key above those of a page, which must not be empty.
func keyAfter(page *pb.RangeResponse) []byte {
	last := page.GetKvs()[len(page.GetKvs())-1].GetKey()
	return append(slices.Clip(last), 0)
}

// read reads ranges from one side, in a transaction if there are several.
func (m *migrator) read(ctx context.Context, side string, ranges []*pb.RangeRequest) ([]*pb.RangeResponse, error) {
	var all []*pb.RangeResponse
	kv := pb.NewKVClient(m.conn(side))
	if len(ranges) == 1 {
		once := func(ctx context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
			response, err := kv.Range(ctx, r)
			if r.GetLimit() > 1 && (status.Code(err) == codes.DeadlineExceeded || err != nil && ctx.Err() != nil) {
				return nil, errPageTimeout // which Call does not retry
			}
			return response, err
		}
		response, err := connect.Call(ctx, m.log, "read the "+side, once, ranges[0])
		return append(all, response), err
	}
	request := &pb.TxnRequest{}
	for _, r := range ranges {
		request.Success = append(request.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}})
	}
	response, err := connect.Call(ctx, m.log, "read the "+side, kv.Txn, request)
	// --max-txn-ops may be lower, and etcd 3.4 refuses every transaction while it is over its quota.
	if errors.Is(err, rpctypes.ErrGRPCTooManyOps) || errors.Is(err, rpctypes.ErrGRPCNoSpace) {
		first, err := m.read(ctx, side, ranges[:len(ranges)/2])
		if err != nil {
			return nil, err
		}
		second, err := m.read(ctx, side, ranges[len(ranges)/2:])
		return append(first, second...), err
	}
	for _, r := range response.GetResponses() {
		all = append(all, r.GetResponseRange())
	}
	return all, err
}

// compare reads the same ranges from both sides, and returns the target's first response if they agree.
func (m *migrator) compare(ctx context.Context, ranges ...*pb.RangeRequest) (*pb.RangeResponse, error) {
	var source, target []*pb.RangeResponse
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		source, err = m.read(ctx, "source", ranges)
		return err
	})
	group.Go(func() (err error) {
		target, err = m.read(ctx, "target", ranges)
		return err
	})
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for i, r := range ranges {
		if err := difference(at(source, i), at(target, i), r); err != nil {
			return nil, err
		}
	}
	return at(target, 0), nil
}

// at returns an element of the list, or nil beyond its end.
func at[T any](list []*T, i int) *T {
	if i < len(list) {
		return list[i]
	}
	return nil
}

func difference(source, target *pb.RangeResponse, request *pb.RangeRequest) error {
	for i := range max(len(source.GetKvs()), len(target.GetKvs())) {
		if s, t := at(source.GetKvs(), i), at(target.GetKvs(), i); !proto.Equal(s, t) {
			return fmt.Errorf("%w: at revision %d the source has %s and the target %s", errDiffers, request.GetRevision(), describe(s), describe(t))
		}
	}
	if source.GetMore() != target.GetMore() || request.GetCountOnly() && source.GetCount() != target.GetCount() {
		return fmt.Errorf("%w: at revision %d the source has %d keys and the target %d", errDiffers, request.GetRevision(), source.GetCount(), target.GetCount())
	}
	return nil
}

// describe formats a key for an error message. It omits the value, which may be a secret.
func describe(kv *mvccpb.KeyValue) string {
	if kv == nil {
		return "no key"
	}
	return fmt.Sprintf("key %q (created %d, modified %d, version %d, lease %x, %d bytes)",
		kv.GetKey(), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease(), len(kv.GetValue()))
}

// compareAll compares every key while the source changes, and starts tracking the changes. The pages
// need not be of one revision, because a key that changes meanwhile is compared again later.
func (c *copier) compareAll(ctx context.Context) error {
	if _, err := c.sync(ctx); err != nil {
		return err
	}
	c.writer.trackChanges()
	revision, err := c.sync(ctx)
	if err != nil {
		return err
	}
	task := c.progress.Start("comparing the keys", progress.Keys, c.writer.state().GetKeys())
	defer task.End()
	return eachPage(c.log, revision, func(request *pb.RangeRequest) (*pb.RangeResponse, error) {
		for {
			page, err := c.compare(ctx, request)
			if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
				task.Add(int64(len(page.GetKvs())))
				return page, err
			}
			if request.Revision, err = c.sync(ctx); err != nil {
				return nil, err
			}
		}
	})
}

// eachPage calls read with the request for each page of the keys at a revision.
func eachPage(log *slog.Logger, revision int64, read func(*pb.RangeRequest) (*pb.RangeResponse, error)) error {
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, Limit: pageKeysFirst}
	for {
		page, err := read(request)
		if errors.Is(err, errPageTimeout) {
			request.Limit /= 2
			log.Warn("reading a page of keys timed out; retrying with fewer", "keys", request.GetLimit())
			continue
		}
		if !page.GetMore() {
			return err
		}
		request.Key = keyAfter(page)
		request.Limit = min(max(request.GetLimit()*pageBytes/int64(proto.Size(page)), 1), 2*request.GetLimit(), pageKeysMax)
	}
}

// compareChanged catches up, and compares the keys that have changed since they were last compared and
// the number of all keys. It returns the revision and how many keys it read.
func (c *copier) compareChanged(ctx context.Context) (revision int64, compared int, err error) {
	var keys []string
	for {
		if revision, err = c.sync(ctx); err != nil {
			return 0, 0, err
		}
		keys = append(keys, c.writer.takeChanged(revision)...)
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(concurrentTxns)
		ranges := []*pb.RangeRequest{{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, CountOnly: true}}
		longest := 1
		for _, key := range keys {
			ranges, longest = append(ranges, &pb.RangeRequest{Key: []byte(key), Revision: revision}), max(longest, len(key))
		}
		for chunk := range slices.Chunk(ranges, min(max(txnKeyBytes/longest, 1), txnRanges)) {
			group.Go(func() error {
				_, err := c.compare(ctx, chunk...)
				return err
			})
		}
		if err = group.Wait(); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			return revision, len(keys), err
		}
	}
}
