package kubernetes

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// field is one field of a protobuf message. It has data if it is length-delimited, and otherwise an integer.
type field struct {
	number    protowire.Number
	delimited bool
	data      []byte
	integer   uint64
}

// next returns the first field of a message and its size, which is 0 if it is malformed. Kubernetes uses
// neither groups nor 32-bit fields, so those count as malformed.
func next(message []byte) (f field, size int) {
	number, kind, tag := protowire.ConsumeTag(message)
	if tag < 0 {
		return f, 0
	}
	f.number, f.delimited = number, kind == protowire.BytesType
	switch kind {
	case protowire.BytesType:
		f.data, size = protowire.ConsumeBytes(message[tag:])
	case protowire.VarintType:
		f.integer, size = protowire.ConsumeVarint(message[tag:])
	case protowire.Fixed64Type:
		f.integer, size = protowire.ConsumeFixed64(message[tag:])
	default:
	}
	if size <= 0 {
		return f, 0
	}
	return f, tag + size
}

// fields yields the fields of a message up to the first malformed one.
func fields(message []byte) iter.Seq[field] {
	return func(yield func(field) bool) {
		for f, size := next(message); size > 0 && yield(f); f, size = next(message) {
			message = message[size:]
		}
	}
}

// isMessage reports whether data consists of well-formed fields. It does not look into them.
func isMessage(data []byte) bool {
	for _, size := next(data); size > 0; _, size = next(data) {
		data = data[size:]
	}
	return len(data) == 0
}

// find returns the first field with a number, or the zero field.
func find(message []byte, number protowire.Number) field {
	for f := range fields(message) {
		if f.number == number {
			return f
		}
	}
	return field{}
}

// lookup returns the data of the first field with a number, or nil.
func lookup(message []byte, number protowire.Number) []byte { return find(message, number).data }
