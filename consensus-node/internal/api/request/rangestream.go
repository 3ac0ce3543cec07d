package request

import (
	"bytes"
	"context"
	"errors"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// rangeChunkKeys is how many keys the first message of a RangeStream holds, as in etcd.
const rangeChunkKeys = 10

// sendRange streams a range in pages at one revision. No view is held while a page is sent, so a compaction may overtake it; then
// it ends with ErrGRPCCompacted, as etcd's does.
func (d *Dispatcher) sendRange(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error {
	if d.lag.redirects() { //nolint:contextcheck // what it finds out is for all reads
		return rpctypes.ErrGRPCNotLeader
	}
	request, err := parseRangeStream(call)
	if err != nil {
		return err
	}
	view, err := d.lag.view(ctx, call, !request.GetSerializable(), request.GetRevision())
	if err != nil {
		return err
	}
	if request.GetSortTarget() != pb.RangeRequest_KEY {
		return d.sendSorted(view, request, send)
	}
	r := newRangePages(request, view.KV.Revision(), d.backend.Limits.RequestBytesMax)
	for {
		began := time.Now()
		page, err := r.next(view)
		d.backend.Observer.Ranged(err != nil, time.Since(began))
		view.Release()
		if err != nil {
			return err
		}
		if r.done {
			page.Header = d.backend.Header(r.revision)
		}
		if err := send(&pb.RangeStreamResponse{RangeResponse: page}, r.revision); err != nil || r.done {
			return err
		}
		if view, err = d.backend.Node.Current(); err != nil {
			return err
		}
	}
}

// sendSorted streams a range that is not in key order, and releases the view. Pages cannot resume
// from a key then, so the whole range is read first, as Range does.
func (d *Dispatcher) sendSorted(view *node.View, request *pb.RangeRequest, send backend.SendFunc) error {
	began, revision := time.Now(), view.KV.Revision()
	response, err := view.KV.Range(request, view.Values)
	d.backend.Observer.Ranged(err != nil, time.Since(began))
	view.Release()
	if err != nil {
		return err
	}
	first, size := 0, 0
	for i, kv := range response.GetKvs() {
		if size += store.EncodedSize(kv); size > d.backend.Limits.RequestBytesMax && i > first {
			page := &pb.RangeResponse{Kvs: response.GetKvs()[first:i]}
			if err := send(&pb.RangeStreamResponse{RangeResponse: page}, revision); err != nil {
				return err
			}
			first, size = i, store.EncodedSize(kv)
		}
	}
	response.Header, response.Kvs = d.backend.Header(revision), response.GetKvs()[first:]
	return send(&pb.RangeStreamResponse{RangeResponse: response}, revision)
}

func parseRangeStream(call *consensusv1.Call) (*pb.RangeRequest, error) {
	request, err := backend.Decode[pb.RangeRequest](call)
	if err != nil {
		return nil, err
	}
	return request, mvcc.CheckRangeStream(request)
}

// rangePages cuts one range into pages. The last one alone has count and more, and is to get the header; all of them merged are the
// answer of Range.
type rangePages struct {
	request  *pb.RangeRequest // what is left
	revision int64            // that was the newest at the start
	limit    int64            // of the whole range
	sent     int64
	// targetBytes is the size that a page tends to. None is larger than twice that unless its one key-value is.
	targetBytes int
	done        bool
	encoded     []byte // has room for the values of a page, which are sent when the next one is read
}

func newRangePages(request *pb.RangeRequest, revision int64, targetBytes int) *rangePages {
	r := &rangePages{request: request, revision: revision, limit: request.GetLimit(), targetBytes: targetBytes}
	if r.limit <= 0 {
		r.limit = math.MaxInt64
	}
	if request.GetRevision() <= 0 {
		request.Revision = revision
	}
	request.Limit = min(rangeChunkKeys, r.limit)
	return r
}

// next reads the next page.
func (r *rangePages) next(view *node.View) (*pb.RangeResponse, error) {
	if r.request.GetCountOnly() {
		r.done = true
		response, err := view.KV.Range(r.request, view.Values)
		if err != nil {
			return nil, err
		}
		return &pb.RangeResponse{Count: response.GetCount()}, nil
	}
	response, values, err := r.read(view)
	if err != nil {
		return nil, err
	}
	r.sent += int64(len(response.GetKvs()))
	page, last, size := &pb.RangeResponse{Kvs: response.GetKvs()}, []byte(nil), 0
	if values.taken > 0 {
		page.Kvs = nil
		page.ProtoReflect().SetUnknown(values.encoded) // in their wire form they are the same
		size = len(values.encoded)
		last, err = values.lastKey()
	} else if n := len(page.GetKvs()); n > 0 {
		size, last = proto.Size(page), page.GetKvs()[n-1].GetKey()
	}
	if err != nil {
		return nil, err
	}
	r.done = !response.GetMore() || r.sent == r.limit
	if response.GetMore() {
		r.request.Key = append(bytes.Clone(last), 0)
	}
	if r.done {
		return page, r.finish(view, page, response.GetMore())
	}
	r.request.Limit = min(nextLimit(r.request.GetLimit(), size, r.targetBytes), r.limit-r.sent)
	return page, nil
}

// finish fills in what the last page alone says.
func (r *rangePages) finish(view *node.View, page *pb.RangeResponse, more bool) error {
	page.More, page.Count = more, r.sent
	if !more {
		return nil
	}
	remaining, err := view.KV.Range(&pb.RangeRequest{
		Key: r.request.GetKey(), RangeEnd: r.request.GetRangeEnd(), Revision: r.request.GetRevision(), CountOnly: true,
	}, view.Values)
	if err != nil {
		return err
	}
	page.Count += remaining.GetCount()
	return nil
}

// read reads up to the limit of keys, and fewer if they take too many bytes.
func (r *rangePages) read(view *node.View) (*pb.RangeResponse, *pageValues, error) {
	for {
		values := &pageValues{stored: view.Values, left: 2 * r.targetBytes, encoded: r.encoded[:0]}
		response, err := view.KV.RangePage(r.request, values)
		r.encoded = values.encoded
		if !errors.Is(err, errPageFull) {
			if values.taken == 0 {
				r.trim(response)
			}
			return response, values, err
		}
		r.request.Limit = values.taken
	}
}

// trim cuts a page of keys alone, which come from the index and are not counted as values are.
func (r *rangePages) trim(response *pb.RangeResponse) {
	left := 2 * r.targetBytes
	for i, kv := range response.GetKvs() {
		if left -= store.EncodedSize(kv); left < 0 && i > 0 {
			response.Kvs, response.More = response.GetKvs()[:i], true
			r.request.Limit = int64(i)
			return
		}
	}
}

// nextLimit doubles or halves the number of keys in a page towards the size that pages should have, as etcd does. It is never 0,
// which would mean no limit.
func nextLimit(limit int64, size, target int) int64 {
	switch {
	case size < target/2:
		limit *= 2
	case size > target*2:
		limit /= 2
	}
	return max(limit, 1)
}

// pageValues stops a page whose values take too many bytes. etcd's pages have no such bound: many small keys followed by many
// large ones make one that is larger than the memory.
type pageValues struct {
	stored mvcc.Encoded
	left   int
	taken  int64
	// encoded are those that were taken, as fields of a RangeResponse in its wire form: as they are stored. last is where the last one begins.
	encoded []byte
	last    int
}

// errPageFull tells that the values taken so far are a page.
var errPageFull = errors.New("the page is full")

// takenValue stands for each value that pageValues has taken.
var takenValue = &mvccpb.KeyValue{}

// responseKvs is the number of that field of a RangeResponse.
const responseKvs protowire.Number = 2

// Value takes what there is room for, one in any case. What it returns only counts.
func (p *pageValues) Value(rev mvcc.Revision) (*mvccpb.KeyValue, error) {
	data, err := p.stored.Encoded(rev)
	if err != nil {
		return nil, err
	}
	p.left -= len(data)
	if p.left < 0 && p.taken > 0 {
		return nil, errPageFull
	}
	p.taken++
	p.last = len(p.encoded)
	p.encoded = protowire.AppendBytes(protowire.AppendTag(p.encoded, responseKvs, protowire.BytesType), data)
	return takenValue, nil
}

// lastKey is the key of the last value that was taken.
func (p *pageValues) lastKey() ([]byte, error) {
	field := p.encoded[p.last:]
	_, _, tag := protowire.ConsumeTag(field)
	data, _ := protowire.ConsumeBytes(field[max(0, tag):])
	kv := &mvccpb.KeyValue{}
	err := proto.Unmarshal(data, kv)
	return kv.GetKey(), err
}
