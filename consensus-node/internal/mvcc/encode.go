package mvcc

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Encoded gives what Values gives in the form in which it is stored, which is
// also its protobuf wire form.
type Encoded interface {
	Values
	// Encoded returns the stored bytes of a revision. They are valid for as
	// long as the picture of the database that they come from.
	Encoded(rev Revision) ([]byte, error)
}

// Room gives empty slices with room for so many bytes.
type Room interface{ Take(bytes int) []byte }

// Encoder makes answers to reads in their wire form. What it needs on the way
// it keeps for the next one, so one that is used again allocates nothing but
// the answer. It serves one caller at a time; the zero value is ready.
type Encoder struct {
	// Ended, if set, gives an error once nobody waits for the answer any more. It
	// is asked before each key-value is copied, which may wait for a disk, and
	// ends the read.
	Ended func() error

	found  []found
	revs   []Revision
	stored [][]byte // the key-values of all that was found
}

// found is the answer to one range, but for its header.
type found struct {
	count    int64
	more     bool
	from, to int // its key-values in stored
	size     int // of its wire form, in bytes
}

// Range gives the wire form of what View.Range answers, with this header. The
// key-values are copied as they are stored, into what room gives.
func (e *Encoder) Range(v *View, room Room, req *pb.RangeRequest, vals Encoded, header *pb.ResponseHeader) ([]byte, error) {
	defer e.forget()
	f, err := e.read(v, req, vals)
	if err != nil {
		return nil, err
	}
	head := appendHeader(make([]byte, 0, headMax), header)
	return e.appendFound(append(room.Take(len(head)+f.size), head...), f)
}

// Txn is Range for a read-only transaction. The headers of its ranges hold the
// revision alone, as in etcd. Errors are those of View.Range, and ErrTxnWrites.
func (e *Encoder) Txn(v *View, room Room, req *pb.TxnRequest, vals Encoded, header *pb.ResponseHeader) ([]byte, Ops, error) {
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
	head := appendNumber(appendHeader(make([]byte, 0, headMax), header), txnSucceeded, protowire.EncodeBool(b.succeeded))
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
	answer := append(room.Take(size), head...)
	for _, f := range e.found {
		answer = beginField(answer, txnResponses, fieldSize(len(rangeHead)+f.size))
		answer = beginField(answer, opRange, len(rangeHead)+f.size)
		if answer, err = e.appendFound(append(answer, rangeHead...), f); err != nil {
			return nil, Ops{}, err
		}
	}
	return answer, Ops{Ranges: b.compared + len(b.ops)}.request(), nil
}

// read adds the key-values of a range to stored.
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
	f.to, f.size = len(e.stored), numberSize(protowire.EncodeBool(f.more))+numberSize(uint64(f.count))
	for _, data := range e.stored[f.from:] {
		f.size += fieldSize(len(data))
	}
	return f, nil
}

func (e *Encoder) appendFound(b []byte, f found) ([]byte, error) {
	b = appendNumber(b, responseMore, protowire.EncodeBool(f.more))
	b = appendNumber(b, responseCount, uint64(f.count))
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

// headMax is room for a header and a bool, in bytes.
const headMax = 48

// appendHeader appends the header of a response. Four numbers take 44 bytes at
// most, so its length is one byte.
func appendHeader(b []byte, header *pb.ResponseHeader) []byte {
	b = beginField(b, responseHeader, 0)
	start := len(b)
	b = appendNumber(b, headerCluster, header.ClusterId)
	b = appendNumber(b, headerMember, header.MemberId)
	b = appendNumber(b, headerRevision, uint64(header.Revision))
	b = appendNumber(b, headerTerm, header.RaftTerm)
	b[start-1] = byte(len(b) - start)
	return b
}

// beginField appends what goes before so many bytes; fieldSize counts both.
func beginField(b []byte, field protowire.Number, bytes int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(bytes))
}

func fieldSize(bytes int) int { return 1 + protowire.SizeBytes(bytes) }

func numberSize(value uint64) int {
	if value == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(value)
}

func appendNumber(b []byte, field protowire.Number, value uint64) []byte {
	if value == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

// keptMax bounds what is kept for the next answer, in key-values.
const keptMax = 1 << 16

// forget lets the values go, which end with the picture that they come from.
func (e *Encoder) forget() {
	clear(e.stored)
	e.found, e.stored = e.found[:0], e.stored[:0]
	if max(cap(e.revs), cap(e.stored)) > keptMax {
		e.revs, e.stored = nil, nil
	}
}

// find leaves the revisions of the key-values in revs, and in stored the
// key-values where the index alone has the answer. All of the index is read before any of the
// values: a processor waits less for memory so.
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

// encode takes key-values that the index alone has made.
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

// findByKey is find for keys that come as they lie in the index.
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
