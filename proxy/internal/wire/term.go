package wire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of the header in every response of etcd's API, and within that header.
const (
	headerField   protowire.Number = 1
	revisionField protowire.Number = 3
	termField     protowire.Number = 4
)

// tagBytes is the size of the tag of a field whose number is below 16.
const tagBytes = 1

// ResponseTerm returns the Raft term in an encoded response that starts with its header, or 0.
func ResponseTerm(response []byte) (term uint64) {
	field, kind, n := protowire.ConsumeTag(response)
	if field != headerField || kind != protowire.BytesType {
		return 0
	}
	header, _ := protowire.ConsumeBytes(response[n:])
	for len(header) > 0 { // its fields are all numbers
		field, _, n := protowire.ConsumeTag(header)
		value, size := protowire.ConsumeVarint(header[max(n, 0):])
		if n < 0 || size < 0 {
			return 0
		}
		if header = header[n+size:]; field == termField {
			term = value
		}
	}
	return term
}

// WithTerm returns a copy of an encoded response, or of its first part, with another term in its header.
// Its ResponseTerm must not be 0.
func WithTerm(response []byte, term uint64) []byte {
	return setInHeader(slices.Clone(response), termField, term)
}

// setInHeader is SetVarint for the header with which a response begins.
func setInHeader(response []byte, field protowire.Number, value uint64) []byte {
	header, size := protowire.ConsumeBytes(response[tagBytes:])
	header = SetVarint(slices.Clone(header), field, value)
	return slices.Replace(response, tagBytes, tagBytes+size, protowire.AppendBytes(nil, header)...)
}
