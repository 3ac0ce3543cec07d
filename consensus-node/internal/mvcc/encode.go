package mvcc

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/protofield"
)

// Encoded extends Values with access to the stored form of a key-value, which is also its protobuf
// encoding.
type Encoded interface {
	Values
	// Encoded returns the stored bytes of a revision. They are valid as long as the read snapshot
	// that they come from.
	Encoded(rev Revision) ([]byte, error)
}

// Allocator allocates response buffers. Take returns an empty slice with at least the given capacity.
type Allocator interface{ Take(bytes int) []byte }

// Encoder builds encoded read responses. It keeps its scratch buffers between calls, so a reused
// Encoder allocates only the response. It is not safe for concurrent use. The zero value is ready
// to use.
type Encoder struct {
	// Ended, if set, returns an error once the request is abandoned, which aborts the read. It is
	// called before each key-value is copied, because a copy may block on the disk.
	Ended func() error

	found  []found
	revs   []Revision
	stored [][]byte // encoded key-values of all ranges in the request
}

// found is the result of one range, without its header.
type found struct {
	count    int64
	more     bool
	from, to int // bounds of its key-values in Encoder.stored
	size     int // encoded size in bytes
}

// Range returns the encoded equivalent of View.Range's response, with the given header. It copies
// the stored key-values, without decoding them, into a buffer taken from the allocator.
func (e *Encoder) Range(v *View, alloc Allocator, req *pb.RangeRequest, vals Encoded, header *pb.ResponseHeader) ([]byte, error) {
	defer e.forget()
	f, err := e.read(v, req, vals)
	if err != nil {
		return nil, err
	}
	head := appendHeader(make([]byte, 0, headMax), header)
	return e.appendFound(append(alloc.Take(len(head)+f.size), head...), f)
}

// Txn is like Range for a read-only transaction. As in etcd, the headers of its ranges contain only
// the revision. It returns the errors of View.Range, and ErrTxnWrites.
func (e *Encoder) Txn(v *View, alloc Allocator, req *pb.TxnRequest, vals Encoded, header *pb.ResponseHeader) ([]byte, Ops, error) {
	if !IsTxnReadOnly(req) {
		return nil, Ops{}, ErrTxnWrites
	}
	b, err := v.choose(req, vals)
	if err != nil {
		return nil, Ops{}, err
	}
	if err := (&txnCheck{now: &v.snapshot}).branch(b); err != nil {
		return nil, Ops{}, err
	}
	defer e.forget()
	head := protofield.AppendInt(appendHeader(make([]byte, 0, int64(headMax)), header), txnSucceeded, int64(protowire.EncodeBool(b.succeeded)))
	rangeHead := appendHeader(make([]byte, 0, headMax), &pb.ResponseHeader{Revision: v.rev})
	size := len(head)
	for _, op := range b.ops {
		f, err := e.read(v, op.GetRequestRange(), vals)
		if err != nil {
			return nil, Ops{}, err
		}
		e.found = append(e.found, f)
		size += fieldSize(fieldSize(len(rangeHead) + f.size))
	}
	answer := append(alloc.Take(size), head...)
	for _, f := range e.found {
		answer = beginField(answer, txnResponses, fieldSize(len(rangeHead)+f.size))
		answer = beginField(answer, opRange, len(rangeHead)+f.size)
		if answer, err = e.appendFound(append(answer, rangeHead...), f); err != nil {
			return nil, Ops{}, err
		}
	}
	return answer, Ops{Ranges: b.compared + len(b.ops)}.request(), nil
}

// read appends the key-values of a range to e.stored.
func (e *Encoder) read(v *View, req *pb.RangeRequest, vals Encoded) (f found, err error) {
	f.from, e.revs = len(e.stored), e.revs[:0]
	if f.count, f.more, err = e.find(v, req, vals); err != nil {
		return found{}, err
	}
	for _, rev := range e.revs {
		data, err := vals.Encoded(rev)
		if err != nil {
			return found{}, loadError(rev, err)
		}
		e.stored = append(e.stored, data)
	}
	f.to, f.size = len(e.stored), protofield.IntSize(int64(protowire.EncodeBool(f.more)))+protofield.IntSize(f.count)
	for _, data := range e.stored[f.from:] {
		f.size += fieldSize(len(data))
	}
	return f, nil
}

func (e *Encoder) appendFound(b []byte, f found) ([]byte, error) {
	b = protofield.AppendInt(b, responseMore, int64(protowire.EncodeBool(f.more)))
	b = protofield.AppendInt(b, responseCount, f.count)
	for _, data := range e.stored[f.from:f.to] {
		if e.Ended != nil {
			if err := e.Ended(); err != nil {
				return nil, err
			}
		}
		b = append(beginField(b, responseKvs, len(data)), data...)
	}
	return b, nil
}

// Field numbers of etcdserverpb.RangeResponse, TxnResponse, ResponseOp and
// ResponseHeader. Fields may come in any order. Each tag is one byte.
const (
	responseHeader protowire.Number = 1
	responseKvs    protowire.Number = 2
	responseMore   protowire.Number = 3
	responseCount  protowire.Number = 4

	txnSucceeded protowire.Number = 2
	txnResponses protowire.Number = 3
	opRange      protowire.Number = 1

	headerCluster  protowire.Number = 1
	headerMember   protowire.Number = 2
	headerRevision protowire.Number = 3
	headerTerm     protowire.Number = 4
)

// headMax is the buffer size in bytes for an encoded header and one bool field.
const headMax = 48

// appendHeader appends the header of a response. Four numbers take 44 bytes at
// most, so its length is one byte.
func appendHeader(b []byte, header *pb.ResponseHeader) []byte {
	b = beginField(b, responseHeader, 0)
	start := len(b)
	b = protofield.AppendInt(b, headerCluster, int64(header.ClusterId))
	b = protofield.AppendInt(b, headerMember, int64(header.MemberId))
	b = protofield.AppendInt(b, headerRevision, header.Revision)
	b = protofield.AppendInt(b, headerTerm, int64(header.RaftTerm))
	b[start-1] = byte(len(b) - start)
	return b
}

// beginField appends the tag and length of a length-delimited field. fieldSize is the size of
// that prefix plus the payload.
func beginField(b []byte, field protowire.Number, bytes int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(bytes))
}

func fieldSize(bytes int) int { return 1 + protowire.SizeBytes(bytes) }

// keptMax is the largest scratch capacity, in key-values, that is retained between calls.
const keptMax = 1 << 16

// forget drops the references to stored values, which become invalid with their read snapshot.
func (e *Encoder) forget() {
	clear(e.stored)
	e.found, e.stored = e.found[:0], e.stored[:0]
	if max(cap(e.revs), cap(e.stored)) > keptMax {
		e.revs, e.stored = nil, nil
	}
}

// find appends the revisions of the matching key-values to e.revs. If the index alone can answer
// the request, it appends the encoded key-values to e.stored instead. Finishing the index scan
// before reading any value reduces memory stalls.
func (e *Encoder) find(v *View, req *pb.RangeRequest, vals Encoded) (count int64, more bool, err error) {
	byKey := req.SortTarget == pb.RangeRequest_KEY && req.SortOrder != pb.RangeRequest_DESCEND
	if byKey && !HasRevisionFilters(req) && !req.KeysOnly && !req.CountOnly {
		return e.findByKey(v, req)
	}
	resp, hits, err := v.rangeHits(req, vals, true)
	if err != nil {
		return 0, false, err
	}
	for i := range hits {
		e.revs = append(e.revs, hits[i].rev)
	}
	return resp.Count, resp.More, e.encode(resp.Kvs)
}

// encode appends key-values that were built from the index to e.stored.
func (e *Encoder) encode(kvs []*mvccpb.KeyValue) error {
	size := 0
	for _, kv := range kvs {
		size += proto.Size(kv)
	}
	data := make([]byte, 0, size)
	for _, kv := range kvs {
		var err error
		start := len(data)
		if data, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(data, kv); err != nil {
			return err
		}
		e.stored = append(e.stored, data[start:])
	}
	return nil
}

// findByKey is the fast path of find for results in index order.
func (e *Encoder) findByKey(v *View, req *pb.RangeRequest) (count int64, more bool, err error) {
	rev, err := v.readRevision(req.Revision)
	if err != nil {
		return 0, false, err
	}
	limit := req.Limit
	if limit <= 0 {
		limit = math.MaxInt64
	}
	v.histories(span{req.Key, req.RangeEnd}, func(h *history) bool {
		r, ok := h.at(rev)
		if !ok {
			return true
		}
		if count++; count <= limit {
			e.revs = append(e.revs, r.rev)
		}
		return true
	})
	return count, count > limit, nil
}
