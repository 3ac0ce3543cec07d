package request

import (
	"cmp"
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

const (
	// firstPageKeys is how many keys the first message of a RangeStream holds. As in etcd, the next ones double.
	firstPageKeys = 10
	// pageBytesMax limits the key-values of a page that has more than one. With the other fields it is below 1 MiB.
	pageBytesMax = 1<<20 - 1<<10
	// pagesInFlight is the most pages of one call that are in memory while its client does not read: two in the
	// node, eight between the node and the proxy, and two in the proxy.
	pagesInFlight = 12
)

// sendRange streams a range in pages at one revision, or only its first page if the caller asks for that. It
// holds no read snapshot while it sends a page, so that revision can be compacted meanwhile. The stream then
// fails with ErrGRPCCompacted, as in etcd.
func (d *Dispatcher) sendRange(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error {
	request, err := parseRangeStream(call)
	if err != nil {
		return err
	}
	if err := d.catchUp(ctx, call, work{keys: keyRead{one: request}, linear: !request.GetSerializable()}); err != nil {
		return err
	}
	r := &rangePages{
		backend: d.backend, call: call, rest: request, keys: cmp.Or(call.GetPageKeys(), firstPageKeys),
		sorted: request.GetSortTarget() != pb.RangeRequest_KEY,
	}
	for !r.done {
		var reserved keyRead
		if r.sorted && r.listing == nil {
			reserved.one = request
		}
		var part *consensusv1.StreamPart
		err := d.whenAdmitted(ctx, call, reserved, func(view *node.View, turn *pacedRead) (err error) {
			began := time.Now()
			part, err = r.next(view.KV.Paced(turn.Step), &keyValues{values: view.Values, turn: turn})
			err = cmp.Or(turn.Err(), err)
			if part.GetTotalBytes() == 0 {
				d.backend.Observer.Ranged(err != nil, time.Since(began))
			}
			return err
		})
		if err != nil {
			return err
		}
		if err := send(part, r.revision); err != nil {
			return err
		}
	}
	return nil
}

func parseRangeStream(call *consensusv1.Call) (*pb.RangeRequest, error) {
	request, err := backend.Decode[pb.RangeRequest](call)
	if err != nil {
		return nil, err
	}
	return request, mvcc.CheckRangeStream(request)
}

// rangePages splits a range into pages that merge into the response of Range. Only the last page has the
// header, Count and More.
type rangePages struct {
	backend *backend.Backend
	call    *consensusv1.Call
	// rest is the part of the range that has not been sent. A sorted range cannot resume from a key, so its
	// listing is of the whole range. Otherwise each page has its own, of up to keys keys.
	rest    *pb.RangeRequest
	sorted  bool
	listing *mvcc.Listing
	keys    int64

	revision, sentKeys int64 // revision is the latest one at the start
	done               bool
}

// single reports whether the call ends after one page.
func (r *rangePages) single() bool { return r.call.GetPageKeys() > 0 && !r.sorted }

// next returns the next page, or the memory that the caller must reserve before it repeats the call.
func (r *rangePages) next(keys *mvcc.View, values mvcc.Rows) (*consensusv1.StreamPart, error) {
	first := r.listing == nil
	if first {
		r.revision = keys.Revision()
	}
	if err := r.list(keys, values); err != nil {
		return nil, err
	}
	page, err := r.listing.Peek(keys, values, min(pageBytesMax, 2*r.backend.Limits.RequestBytesMax))
	if err != nil {
		return nil, err
	}
	if bytesMax := r.call.GetResponseBytesMax(); first && bytesMax > 0 {
		if bytes := r.heldBytes(keys, values, page); bytes > bytesMax {
			r.done = true
			return &consensusv1.StreamPart{TotalBytes: bytes}, nil
		}
	}
	last, err := r.advance(keys, page)
	if err != nil {
		return nil, err
	}
	part := &consensusv1.StreamPart{Revision: r.revision}
	if part.Response, err = r.encode(page, values, last); err != nil {
		return nil, err
	}
	r.done = last != nil || r.single()
	if last == nil && r.single() {
		r.rest.Serializable = true // the revision is fixed
		part.Rest = &consensusv1.Call{Credentials: r.call.GetCredentials()}
		part.Rest.Request, err = proto.Marshal(r.rest)
	}
	return part, err
}

// list makes the listing begin with the keys of the next page.
func (r *rangePages) list(keys *mvcc.View, values mvcc.Rows) (err error) {
	if r.sorted && r.listing != nil {
		return nil
	}
	if r.rest.GetRevision() <= 0 {
		r.rest.Revision = r.revision
	}
	request := proto.CloneOf(r.rest)
	if !r.sorted && (request.GetLimit() <= 0 || request.GetLimit() > r.keys) {
		request.Limit = r.keys
	}
	r.listing, err = keys.List(request, values, r.sorted)
	return err
}

// heldBytes returns the most memory that the response takes at a time.
func (r *rangePages) heldBytes(keys *mvcc.View, values mvcc.Rows, first mvcc.Page) int64 {
	if r.single() {
		return int64(first.Bytes)
	}
	size := keys.MeasureRange(r.rest, values)
	bytes := min(size.Bytes, pagesInFlight*max(size.Largest, pageBytesMax))
	if r.sorted {
		bytes += size.Collected*builtKeyBytes + size.SortedBytes
	}
	return bytes
}

// advance moves the rest past a page. If that is the last one, it returns its other fields.
func (r *rangePages) advance(keys *mvcc.View, page mvcc.Page) (last *pb.RangeResponse, _ error) {
	l := r.listing
	last = &pb.RangeResponse{Header: r.backend.Header(r.revision), Count: r.sentKeys + l.Count, More: l.More}
	switch {
	case page.Keys == l.Len() && (r.sorted || !l.More):
		return last, nil
	case r.sorted:
		return nil, nil
	}
	r.sentKeys += int64(page.Keys)
	r.keys = 2 * int64(page.Keys)
	r.rest.Key = append([]byte(l.Key(page.Keys-1)), 0)
	if limit := r.rest.GetLimit(); limit != int64(page.Keys) {
		r.rest.Limit = max(limit, int64(page.Keys)) - int64(page.Keys) // 0 still means no limit
		return nil, nil
	}
	r.rest.CountOnly = true
	beyond, err := keys.Range(r.rest, nil)
	last.Count += beyond.GetCount()
	return last, err
}

// encode returns the RangeStreamResponse of a page and of the fields in last, which may be nil.
func (r *rangePages) encode(page mvcc.Page, values mvcc.Rows, last *pb.RangeResponse) ([]byte, error) {
	const rangeResponse protowire.Number = 1
	fields, err := proto.Marshal(last)
	if err != nil {
		return nil, err
	}
	size := len(fields) + page.Bytes
	data := r.backend.Buffers.Take(protowire.SizeTag(rangeResponse) + protowire.SizeBytes(size))
	data = protowire.AppendVarint(protowire.AppendTag(data, rangeResponse, protowire.BytesType), uint64(size))
	headerEnd := proto.Size(&pb.RangeResponse{Header: last.GetHeader()}) // the keys belong after the header
	data, err = r.listing.Take(append(data, fields[:headerEnd]...), page, values)
	if err != nil {
		return nil, err
	}
	return append(data, fields[headerEnd:]...), nil
}
