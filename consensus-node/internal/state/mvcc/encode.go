package mvcc

import (
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// Rows extends Values with access to the stored form of a key-value: its protobuf encoding, which may be compressed.
type Rows interface {
	Values
	// Row returns the stored bytes of a revision. They are valid as long as the read snapshot
	// that they come from.
	Row(rev Revision) ([]byte, error)
	// Expand appends the protobuf encoding of a row to dst.
	Expand(dst, row []byte) ([]byte, error)
}

// Encoded returns the protobuf encoding of the key-value at rev. It is valid as long as the read snapshot.
func Encoded(vals Rows, rev Revision) ([]byte, error) {
	row, err := vals.Row(rev)
	if err != nil || !compressed.Is(row) {
		return row, err
	}
	return vals.Expand(nil, row)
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
	// BytesMax, if not 0, limits the key-values of a response. One that is larger, or likely to be, fails with a TooLargeError.
	BytesMax int
	// Send, if set, receives the response in parts instead of the caller, and owns them. total is the size of all parts.
	Send func(part []byte, total int) error
	// Fits, if set, returns an error if a response that is not sent in parts cannot have the given memory.
	Fits func(bytes int64) error
	// Copying, if set, is called with each row before it is copied.
	Copying func(row []byte)

	bytes  int // size of stored, expanded
	found  []found
	revs   []Revision
	stored [][]byte // rows of all ranges in the request
	plain  []byte   // the last expanded row
}

// found is the result of one range, without its header.
type found struct {
	count    int64
	more     bool
	from, to int   // bounds of its key-values in Encoder.stored
	keys     []hit // replaces those for a keys_only request
	size     int   // encoded size in bytes
}

// Range returns the encoded equivalent of View.Range's response, with the given header. It copies
// the stored key-values, without decoding them, into a buffer taken from the allocator.
func (e *Encoder) Range(v *View, alloc Allocator, req *pb.RangeRequest, vals Rows, header *pb.ResponseHeader) ([]byte, error) {
	defer e.forget()
	f, err := e.read(v, req, vals)
	if err != nil {
		return nil, err
	}
	head := appendHeader(make([]byte, 0, headMax), header)
	out := e.newOutput(alloc, len(head)+f.size)
	out.write(head)
	e.writeFound(&out, f, vals)
	return out.finish()
}

// Txn is like Range for a read-only transaction. As in etcd, the headers of its ranges contain only
// the revision. It returns the errors of View.Range, and ErrTxnWrites.
func (e *Encoder) Txn(v *View, alloc Allocator, req *pb.TxnRequest, vals Rows, header *pb.ResponseHeader) ([]byte, Ops, error) {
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
	out := e.newOutput(alloc, size)
	out.write(head)
	for _, f := range e.found {
		out.write(beginField(beginField(head[:0], txnResponses, fieldSize(len(rangeHead)+f.size)), opRange, len(rangeHead)+f.size))
		out.write(rangeHead)
		e.writeFound(&out, f, vals)
	}
	answer, err := out.finish()
	return answer, Ops{Ranges: b.compared + len(b.ops)}.request(), err
}

// sampleValues is the number of values after which a read stops if their mean size predicts a response that is too large.
const sampleValues = 32

// read appends the key-values of a range to e.stored.
func (e *Encoder) read(v *View, req *pb.RangeRequest, vals Rows) (f found, err error) {
	f.from, e.revs = len(e.stored), e.revs[:0]
	if f.count, f.more, err = e.find(v, req, vals, &f); err != nil {
		return found{}, err
	}
	e.stored = slices.Grow(e.stored, len(e.revs))
	for i, rev := range e.revs {
		data, err := vals.Row(rev)
		if err != nil {
			return found{}, loadError(rev, err)
		}
		e.stored = append(e.stored, data)
		size := fieldSize(compressed.Size(data))
		e.bytes += size
		f.size += size
		if e.BytesMax > 0 && (e.bytes > e.BytesMax || i == sampleValues) {
			left := int64(len(e.revs) - 1 - i)
			if estimate := int64(e.bytes) + left*int64(e.bytes/len(e.stored)); estimate > int64(e.BytesMax) {
				return found{}, &TooLargeError{Bytes: estimate}
			}
		}
	}
	f.to = len(e.stored)
	f.size += protofield.IntSize(int64(protowire.EncodeBool(f.more))) + protofield.IntSize(f.count)
	return f, nil
}

func (e *Encoder) writeFound(out *output, f found, vals Rows) {
	var scratch [headMax]byte
	for i := 0; i < len(f.keys) && out.err == nil; i++ {
		h := &f.keys[i]
		e.plain = h.appendKeyOnly(beginField(e.plain[:0], responseKvs, h.keyOnlySize()))
		out.write(e.plain)
	}
	for _, data := range e.stored[f.from:f.to] {
		if out.err == nil && e.Ended != nil {
			out.err = e.Ended()
		}
		if e.Copying != nil {
			e.Copying(data)
		}
		if out.err == nil && compressed.Is(data) { // only now, so that a response in parts needs no memory for the whole
			e.plain, out.err = vals.Expand(e.plain[:0], data)
			data = e.plain
		}
		if out.err != nil {
			return
		}
		out.write(beginField(scratch[:0], responseKvs, len(data)))
		out.write(data)
	}
	more := protofield.AppendInt(scratch[:0], responseMore, int64(protowire.EncodeBool(f.more)))
	out.write(protofield.AppendInt(more, responseCount, f.count))
}

// Field numbers of etcdserverpb.RangeResponse, TxnResponse, ResponseOp and
// ResponseHeader. Fields are written in this order, as etcd does. Each tag is one byte.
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
	clear(e.found)
	e.found, e.stored, e.bytes = e.found[:0], e.stored[:0], 0
	if max(cap(e.revs), cap(e.stored)) > keptMax {
		e.revs, e.stored = nil, nil
	}
	if cap(e.plain) > PartBytes {
		e.plain = nil
	}
}

// keyOnlyBytes is the typical size of a key-value without its value.
const keyOnlyBytes = 64

// find appends the revisions of the matching key-values to e.revs. If the index alone can answer the
// request, it sets f.keys instead. Finishing the index scan before reading any value reduces memory stalls.
func (e *Encoder) find(v *View, req *pb.RangeRequest, vals Rows, f *found) (count int64, more bool, err error) {
	if !req.KeysOnly && !HasRevisionFilters(req) {
		if err := e.refuseEarly(v, req, vals); err != nil {
			return 0, false, err
		}
	}
	if IsPlain(req) {
		return e.findByKey(v, req)
	}
	if req.KeysOnly && e.BytesMax > 0 && !HasRevisionFilters(req) { // avoid building a response that is likely to be withheld
		if keysMax := 2 * int64(e.BytesMax) / keyOnlyBytes; v.CollectsAtMost(req) > keysMax {
			if keys := v.returnedKeys(req); keys > keysMax {
				return 0, false, &TooLargeError{Bytes: keys * keyOnlyBytes}
			}
		}
	}
	resp, hits, err := v.rangeHits(req, vals, true)
	if err != nil {
		return 0, false, err
	}
	if !req.KeysOnly {
		e.revs = slices.Grow(e.revs, len(hits))
		for i := range hits {
			e.revs = append(e.revs, hits[i].rev)
		}
		return resp.Count, resp.More, nil
	}
	f.keys = hits
	for i := range hits {
		f.size += fieldSize(hits[i].keyOnlySize())
	}
	e.bytes += f.size
	if e.BytesMax > 0 && e.bytes > e.BytesMax {
		return 0, false, &TooLargeError{Bytes: int64(e.bytes)}
	}
	return resp.Count, resp.More, nil
}

// sampledKeysMin is the number of keys from which a scan of the index costs much more than a sample.
const sampledKeysMin = 1024

// refuseEarly returns a TooLargeError if a sample of a long range predicts a response of more than twice BytesMax. The caller
// repeats such a read, which would otherwise scan and sort twice. Other errors are left to the read itself.
func (e *Encoder) refuseEarly(v *View, req *pb.RangeRequest, vals Rows) error {
	if e.BytesMax == 0 || req.Limit > 0 && req.Limit < sampledKeysMin {
		return nil
	}
	if v.CollectsAtMost(req) < sampledKeysMin {
		return nil
	}
	if estimate := v.estimateRange(req, vals); estimate > 2*int64(e.BytesMax) {
		return &TooLargeError{Bytes: estimate}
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
	keys := span{req.Key, req.RangeEnd}
	v.scan(keys, func(_ string, h history) bool {
		if r, ok := h.at(rev); ok {
			e.revs = append(e.revs, r.rev)
			count++
		}
		return count < limit
	})
	if count == limit {
		count = v.count(keys, rev)
	}
	return count, count > limit, nil
}
