package wire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// SetVarint sets a top-level varint field. Like append, it may overwrite message, and returns the result.
//
// It writes the field where an ordinary encoder would. Protobuf also allows a second copy of a field to be
// appended, but etcd never sends one, and not every decoder merges the two.
func SetVarint(message []byte, field protowire.Number, value uint64) []byte {
	start, end := locate(message, field)
	return slices.Replace(message, start, end, appendVarint(nil, field, value)...)
}

// locate returns the bounds of a top-level field, or the empty range where it belongs.
func locate(message []byte, wanted protowire.Number) (start, end int) {
	for f, err := range protofield.All(message) {
		if err != nil || f.Number > wanted {
			break
		}
		if f.Number == wanted {
			return f.Start, f.End
		}
		start = f.End
	}
	return start, start
}
