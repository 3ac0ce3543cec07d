package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/progress"
)

// The key spaces are compared by reading them, because HashKV also covers compacted history, which
// releases of etcd keep differently. Reading all keys takes too long for the pause. It happens before
// the fence, and afterwards only the keys that have changed since are read again.

// A page of keys grows or shrinks to about pageBytes.
const (
	pageKeysFirst = 16
	pageKeysMax   = 10_000
	pageBytes     = 4 << 20
)

// errDiffers is returned, wrapped, if the key spaces are not equal.
var errDiffers = errors.New("the target differs from the source, so migrate into a new cluster")

// keyAfter returns the lowest key above those of a page, which must not be empty.
func keyAfter(page *pb.RangeResponse) []byte {
	last := page.GetKvs()[len(page.GetKvs())-1].GetKey()
	return append(slices.Clip(last), 0)
}

// compareRange reads the same range from both sides, and returns the target's response if they agree.
func (c *copier) compareRange(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	var source, target *pb.RangeResponse
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		source, err = connect.Call(ctx, c.log, "read the source", pb.NewKVClient(c.source.Client).Range, request)
		return err
	})
	group.Go(func() (err error) {
		target, err = connect.Call(ctx, c.log, "read the target", pb.NewKVClient(c.target).Range, request)
		return err
	})
	if err := group.Wait(); err != nil {
		return nil, err
	}
	at := func(kvs []*mvccpb.KeyValue, i int) *mvccpb.KeyValue {
		if i < len(kvs) {
			return kvs[i]
		}
		return nil
	}
	for i := range max(len(source.GetKvs()), len(target.GetKvs())) {
		if s, t := at(source.GetKvs(), i), at(target.GetKvs(), i); !proto.Equal(s, t) {
			return nil, fmt.Errorf("%w: at revision %d the source has %s and the target %s", errDiffers, request.GetRevision(), describe(s), describe(t))
		}
	}
	if request.GetCountOnly() && source.GetCount() != target.GetCount() {
		return nil, fmt.Errorf("%w: at revision %d the source has %d keys and the target %d", errDiffers, request.GetRevision(), source.GetCount(), target.GetCount())
	}
	return target, nil
}

// describe omits the value, which may be a secret.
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
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, Limit: pageKeysFirst}
	for {
		page, err := c.compareRange(ctx, request)
		if errors.Is(err, rpctypes.ErrGRPCCompacted) {
			if request.Revision, err = c.sync(ctx); err == nil {
				continue
			}
		}
		if task.Add(int64(len(page.GetKvs()))); !page.GetMore() {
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
		group.SetLimit(concurrentReads)
		compare := func(request *pb.RangeRequest) {
			group.Go(func() error {
				_, err := c.compareRange(ctx, request)
				return err
			})
		}
		compare(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, CountOnly: true})
		for _, key := range keys {
			compare(&pb.RangeRequest{Key: []byte(key), Revision: revision})
		}
		if err = group.Wait(); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			return revision, len(keys), err
		}
	}
}
