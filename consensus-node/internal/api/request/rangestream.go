package request

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/longread"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// rangeChunkKeys is how many keys the first message of a RangeStream holds, as in etcd.
const rangeChunkKeys = 10

// sendRange streams a range in pages at one revision. It holds no read snapshot while it sends a page, so
// that revision can be compacted meanwhile. The stream then fails with ErrGRPCCompacted, as in etcd.
func (d *Dispatcher) sendRange(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error {
	request, err := parseRangeStream(call)
	if err != nil {
		return err
	}
	if err := d.catchUp(ctx, call, work{keys: keyRead{one: request}, linear: !request.GetSerializable()}); err != nil {
		return err
	}
	if bytesMax := call.GetResponseBytesMax(); bytesMax > 0 {
		if bytes, err := d.streamBytes(request); err != nil {
			return err
		} else if bytes > bytesMax { // the caller repeats the call once it has the memory
			return send(&consensusv1.StreamPart{TotalBytes: bytes}, 0)
		}
	}
	if request.GetSortTarget() != pb.RangeRequest_KEY {
		return d.sendSorted(ctx, call, request, send)
	}
	var r *rangePages
	for {
		var page *pb.RangeResponse
		err := d.runStreamed(ctx, call, keyRead{}, func(view *node.View, turn *longread.Read) (err error) {
			if r == nil {
				r = newRangePages(request, view.KV.Revision(), d.backend.Limits.RequestBytesMax)
			}
			page, err = r.next(pageSource{KV: view.KV.Paced(turn.Step), Values: view.Values})
			return cmp.Or(turn.Err(), err)
		})
		if err != nil {
			return err
		}
		if r.done {
			page.Header = d.backend.Header(r.revision)
		}
		if err := send(&pb.RangeStreamResponse{RangeResponse: page}, r.revision); err != nil || r.done {
			return err
		}
	}
}

// runStreamed calls read as a long read with the memory of k, on the current read snapshot.
func (d *Dispatcher) runStreamed(ctx context.Context, call *consensusv1.Call, k keyRead, read func(*node.View, *longread.Read) error) error {
	return d.whenAdmitted(ctx, call, k, func(view *node.View, turn *longread.Read) error {
		began := time.Now()
		err := read(view, turn)
		d.backend.Observer.Ranged(err != nil, time.Since(began))
		return err
	})
}

// sendSorted streams a range that is not in key order. Pages of such a range cannot resume
// from a key, so the whole range is read first, as Range does.
func (d *Dispatcher) sendSorted(ctx context.Context, call *consensusv1.Call, request *pb.RangeRequest, send backend.SendFunc) error {
	var response *pb.RangeResponse
	err := d.runStreamed(ctx, call, keyRead{one: request}, func(view *node.View, turn *longread.Read) (err error) {
		response, err = view.KV.Paced(turn.Step).Range(request, &keyValues{values: view.Values, turn: turn})
		return cmp.Or(turn.Err(), err)
	})
	if err != nil {
		return err
	}
	revision := response.GetHeader().GetRevision()
	first, size := 0, 0
	for i, kv := range response.GetKvs() {
		if size += dbformat.EncodedSize(kv); size > d.backend.Limits.RequestBytesMax && i > first {
			page := &pb.RangeResponse{Kvs: response.GetKvs()[first:i]}
			if err := send(&pb.RangeStreamResponse{RangeResponse: page}, revision); err != nil {
				return err
			}
			first, size = i, dbformat.EncodedSize(kv)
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

// rangePages splits a range into pages that merge into the response of Range. Only the last page has
// Count and More, and the caller adds the header to it.
type rangePages struct {
	request  *pb.RangeRequest // the remaining range
	revision int64            // the latest revision at the start
	limit    int64            // for the whole range
	sent     int64
	// targetBytes is the intended page size. Only a page with one key-value can exceed twice that.
	targetBytes int
	done        bool
	encoded     []byte // value buffer, reused after the page is sent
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

// pageSource is the index and the values of one read snapshot.
type pageSource struct {
	KV     *mvcc.View
	Values mvcc.Rows
}

// next reads the next page.
func (r *rangePages) next(view pageSource) (*pb.RangeResponse, error) {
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
		page.ProtoReflect().SetUnknown(values.encoded) // identical on the wire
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

// finish sets the fields that only the last page has.
func (r *rangePages) finish(view pageSource, page *pb.RangeResponse, more bool) error {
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

// read reads up to the request's limit of keys, or fewer if their values are too large.
func (r *rangePages) read(view pageSource) (*pb.RangeResponse, *pageValues, error) {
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

// trim limits the size of a keys-only page, which comes from the index and bypasses pageValues.
func (r *rangePages) trim(response *pb.RangeResponse) {
	left := 2 * r.targetBytes
	for i, kv := range response.GetKvs() {
		if left -= dbformat.EncodedSize(kv); left < 0 && i > 0 {
			response.Kvs, response.More = response.GetKvs()[:i], true
			r.request.Limit = int64(i)
			return
		}
	}
}

// nextLimit doubles or halves the keys per page to approach the target size, as etcd does. It never
// returns 0, which would mean no limit.
func nextLimit(limit int64, size, target int) int64 {
	switch {
	case size < target/2:
		limit *= 2
	case size > target*2:
		limit /= 2
	}
	return max(limit, 1)
}

// pageValues ends a page when its values get too large. etcd has no such limit, so many small values
// followed by many large ones can produce a page that does not fit in memory.
type pageValues struct {
	stored mvcc.Rows
	left   int
	taken  int64
	// encoded holds the stored values as RangeResponse fields in wire format. last is the offset of the
	// last one.
	encoded []byte
	last    int
}

// errPageFull means that the values taken so far fill a page.
var errPageFull = errors.New("the page is full")

// takenValue is the placeholder for a value that pageValues has encoded.
var takenValue = &mvccpb.KeyValue{}

// responseKvs is the field number of RangeResponse.Kvs.
const responseKvs protowire.Number = 2

// Value appends a value to the page if it fits or is the first, and returns a placeholder.
func (p *pageValues) Value(rev mvcc.Revision) (*mvccpb.KeyValue, error) {
	data, err := mvcc.Encoded(p.stored, rev)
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

// lastKey returns the key of the page's last value.
func (p *pageValues) lastKey() ([]byte, error) {
	field := p.encoded[p.last:]
	_, _, tag := protowire.ConsumeTag(field)
	data, _ := protowire.ConsumeBytes(field[max(0, tag):])
	kv := &mvccpb.KeyValue{}
	err := proto.Unmarshal(data, kv)
	return kv.GetKey(), err
}
