package unmarshal

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// scan passes each field of a message, in order, to bytes or number, which report whether they
// accept it. It returns false if a field is rejected, is malformed or has another wire type.
func scan(data []byte, bytes func(protowire.Number, []byte) bool, number func(protowire.Number, uint64) bool) (ok bool) {
	for f, err := range protofield.All(data) {
		switch {
		case err != nil:
			return false
		case f.Type == protowire.BytesType:
			ok = bytes(f.Number, slices.Clip(f.Bytes))
		case f.Type == protowire.VarintType:
			ok = number(f.Number, f.Int)
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	return true
}
