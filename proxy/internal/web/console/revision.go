package console

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/access"
)

const (
	// keysPerBatch limits the values that the console holds at once, and is the number of diffs on a page.
	keysPerBatch = 16
	// current is the revision with which a read gets the current value.
	current = 0
)

// comparison is a key with two of its values. A value is nil if the key did not exist.
type comparison struct {
	Key    shown  `json:"key"`
	Before *shown `json:"before,omitempty"`
	After  *shown `json:"after,omitempty"`
}

// compare hides both values if one is a Secret, unless reveal is set.
func compare(key []byte, before, after *mvccpb.KeyValue, reveal bool) comparison {
	c := comparison{Key: showKey(key)}
	if before != nil {
		c.Before = new(showValue(before.GetValue(), reveal))
	}
	if after != nil {
		c.After = new(showValue(after.GetValue(), reveal))
	}
	if before != nil && after != nil && (c.Before.Hidden || c.After.Hidden) { // the other may be a mistyped copy
		c.Before.Text, c.Before.Hidden, c.After.Text, c.After.Hidden = "", true, "", true
	}
	return c
}

// revision returns one page of what a revision did to the readable keys of a prefix, after the number of keys in the
// parameter skip.
func (c console) revision(ctx context.Context, r *http.Request) (any, error) {
	skip, err := numberParameter(r, "skip")
	if err != nil {
		return nil, err
	}
	revision, parts, err := c.revisionParameters(ctx, r)
	if err != nil {
		return nil, err
	}
	page := struct {
		Keys []comparison `json:"keys"`
		More bool         `json:"more"`
	}{Keys: []comparison{}}
	var keys [][]byte
	for batch, err := range c.changedKeys(ctx, revision, parts) {
		if err != nil {
			return nil, err
		}
		skipped := min(skip, int64(len(batch)))
		keys, skip = append(keys, batch[skipped:]...), skip-skipped
		if page.More = len(keys) > keysPerBatch; page.More {
			keys = keys[:keysPerBatch]
			break
		}
	}
	before, after, err := c.readTwice(ctx, keys, revision-1, revision)
	if err != nil {
		return nil, err
	}
	for i, key := range keys {
		page.Keys = append(page.Keys, compare(key, before[i], after[i], r.URL.Query().Has("reveal")))
	}
	return page, nil
}

// revisionParameters returns the parameter revision, and the readable parts of the parameter prefix.
func (c console) revisionParameters(ctx context.Context, r *http.Request) (int64, []access.Range, error) {
	revision, err := numberParameter(r, "revision")
	if err != nil || revision == 0 {
		return 0, nil, status.Error(codes.InvalidArgument, "query parameter revision must be a positive number")
	}
	parts, err := c.readable(ctx, r, nil)
	return revision, parts, err
}

// changedKeys yields the keys that a revision changed, in batches of at most keysPerBatch that each lie within one
// of the parts. It ends after an error.
func (c console) changedKeys(ctx context.Context, revision int64, parts []access.Range) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		for _, part := range parts {
			more, err := c.replayKeys(ctx, revision, part, func(keys [][]byte) bool { return yield(keys, nil) })
			if err != nil {
				yield(nil, err)
			}
			if !more {
				return
			}
		}
	}
}

// replayKeys is changedKeys for one part. It returns false after an error, or once yield has.
func (c console) replayKeys(ctx context.Context, revision int64, part access.Range, yield func([][]byte) bool) (bool, error) {
	key, end := []byte(part.Key), []byte(part.End)
	listed, err := c.listChanges(ctx, &historyv1.ListChangesRequest{Key: key, RangeEnd: end, MinRevision: revision, MaxRevision: revision})
	switch {
	case err != nil:
		return false, err
	case revision <= listed.GetCompactRevision():
		return false, errCompacted
	case len(listed.GetChanges()) == 0: // a watch would wait for the next change
		return true, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.watch(ctx, &pb.WatchCreateRequest{Key: key, RangeEnd: end, StartRevision: revision, Fragment: true})
	if err != nil {
		return false, err
	}
	change := listed.GetChanges()[0]
	for left := change.GetCreated() + change.GetUpdated() + change.GetDeleted(); left > 0; {
		response, err := stream.Recv()
		if response.GetCanceled() {
			err = watchEnded(response)
		}
		if err != nil {
			return false, err
		}
		var keys [][]byte
		for _, event := range response.GetEvents()[:min(left, int64(len(response.GetEvents())))] {
			keys = append(keys, event.GetKv().GetKey())
		}
		left -= int64(len(keys))
		for batch := range slices.Chunk(keys, keysPerBatch) {
			if !yield(batch) {
				return false, nil
			}
		}
	}
	return true, nil
}

var errCompacted = status.Error(codes.OutOfRange, "the earlier values were compacted: only a backup has them")

// readTwice reads keys at two revisions. A key that did not exist is nil.
func (c console) readTwice(ctx context.Context, keys [][]byte, first, second int64) (atFirst, atSecond []*mvccpb.KeyValue, err error) {
	if atFirst, err = c.read(ctx, keys, first); err == nil {
		atSecond, err = c.read(ctx, keys, second)
	}
	return atFirst, atSecond, err
}

// read reads keys at a revision. A key that did not exist is nil.
func (c console) read(ctx context.Context, keys [][]byte, revision int64) (values []*mvccpb.KeyValue, _ error) {
	txn := &pb.TxnRequest{}
	for _, key := range keys {
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, Revision: revision}}})
	}
	response, err := pb.NewKVClient(c.Conn).Txn(ctx, txn)
	switch {
	case errors.Is(err, rpctypes.ErrGRPCCompacted):
		return nil, errCompacted
	case tooLarge(err) && len(keys) > 1:
		if values, err = c.read(ctx, keys[:len(keys)/2], revision); err != nil {
			return nil, err
		}
		rest, err := c.read(ctx, keys[len(keys)/2:], revision)
		return append(values, rest...), err
	}
	for _, op := range response.GetResponses() {
		values = append(values, nil)
		for _, kv := range op.GetResponseRange().GetKvs() {
			values[len(values)-1] = kv
		}
	}
	return values, err
}
