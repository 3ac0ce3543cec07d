package wire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// kvKey is the field number of key in mvccpb.KeyValue.
const kvKey protowire.Number = 1

// EventKeys yields the key of each event, if p is an encoded etcdserverpb.WatchResponse. As with the parts of
// Events, a part may end within an event only before its previous value.
func (p Parts) EventKeys(yield func(key []byte) bool) {
	skip := 0 // the bytes up to the next field
	for _, part := range p {
		for skip < len(part) {
			part = part[skip:]
			field, kind, tag := protowire.ConsumeTag(part)
			size, n := protowire.ConsumeVarint(part[max(tag, 0):])
			if tag < 0 || n < 0 {
				return
			}
			part = part[tag+n:]
			skip = 0
			if kind == protowire.BytesType {
				skip = int(size)
			}
			if field == responseEvents && !yield(protofield.FindBytes(protofield.FindBytes(part, eventKv), kvKey)) {
				return
			}
		}
		skip -= len(part)
	}
}
