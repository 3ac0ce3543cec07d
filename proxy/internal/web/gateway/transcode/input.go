package transcode

import (
	"encoding/binary"
	"errors"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

var errMalformed = errors.New("holdfast: the response cannot be converted to JSON")

// input gives access by offset to a message that consists of many buffers.
type input struct {
	buffers mem.BufferSlice
	// data is the content of buffers[next-1], and begins at the offset start.
	data        []byte
	next, start int
}

// span is the bytes of the input in [from, to).
type span struct{ from, to int }

// value is one occurrence of a field: a number, or a span for a field that has a length.
type value struct {
	span
	field  protowire.Number
	number uint64
}

// prefix returns the first bytes of a span that is not empty, as far as they are in one buffer.
func (in *input) prefix(s span) []byte {
	for s.from < in.start {
		in.next--
		in.data = in.buffers[in.next-1].ReadOnlyData()
		in.start -= len(in.data)
	}
	for s.from >= in.start+len(in.data) {
		in.start += len(in.data)
		in.data = in.buffers[in.next].ReadOnlyData()
		in.next++
	}
	return in.data[s.from-in.start : min(len(in.data), s.to-in.start)]
}

// appendTo appends the bytes of a span to dst.
func (in *input) appendTo(dst []byte, s span) []byte {
	for s.from < s.to {
		piece := in.prefix(s)
		dst = append(dst, piece...)
		s.from += len(piece)
	}
	return dst
}

// take removes the first field from a span that is not empty.
func (in *input) take(s *span) (value, error) {
	var joined [2 * binary.MaxVarintLen64]byte
	head := in.prefix(*s)
	if len(head) < min(len(joined), s.to-s.from) {
		head = in.appendTo(joined[:0], span{s.from, min(s.to, s.from+len(joined))})
	}
	field, kind, tagBytes := protowire.ConsumeTag(head)
	number, numberBytes := protowire.ConsumeVarint(head[max(0, tagBytes):])
	if tagBytes < 0 || numberBytes < 0 {
		return value{}, errMalformed
	}
	s.from += tagBytes + numberBytes
	v := value{field: field, number: number}
	switch {
	case kind == protowire.BytesType && number <= uint64(s.to-s.from):
		v.span = span{s.from, s.from + int(number)}
		s.from = v.to
	case kind != protowire.VarintType:
		return value{}, errMalformed
	}
	return v, nil
}
