// Package protofield reads and writes the fields of an encoded protobuf message, for code that cannot afford to
// decode the message or does not have its type.
package protofield

import "google.golang.org/protobuf/encoding/protowire"

// BytesSize returns the size of a protobuf field of n bytes whose number is below 16. proto3 omits empty fields.
func BytesSize(n int) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(n)
}

// IntSize is like BytesSize for an integer field.
func IntSize(v int64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(uint64(v))
}

// AppendInt appends a protobuf integer field, unless v is 0.
func AppendInt(dst []byte, field protowire.Number, v int64) []byte {
	if v == 0 {
		return dst
	}
	return protowire.AppendVarint(protowire.AppendTag(dst, field, protowire.VarintType), uint64(v))
}
