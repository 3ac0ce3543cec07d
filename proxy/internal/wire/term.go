package wire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Every response of etcd's API has its header in field 1, and the header has the term in field 4.
const (
	headerField protowire.Number = 1
	termField   protowire.Number = 4
)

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

// WithTerm returns a copy of an encoded response with another term. A decoder merges the appended header
// into the first one.
func WithTerm(response []byte, term uint64) []byte {
	header := protowire.AppendVarint(protowire.AppendTag(nil, termField, protowire.VarintType), term)
	return protowire.AppendBytes(protowire.AppendTag(slices.Clip(response), headerField, protowire.BytesType), header)
}
