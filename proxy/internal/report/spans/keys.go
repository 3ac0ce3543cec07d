package spans

import (
	"go.opentelemetry.io/otel/attribute"

	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Keys describes messages, and shows as much of their keys as the embedded setting says.
type Keys struct{ stage.Keys }

// Watch returns the attributes that identify a watch on its stream.
func (k Keys) Watch(id int64, key, end string) []attribute.KeyValue {
	attrs := append(k.Attribute("holdfast.watch.key", []byte(key)), attribute.Int64("holdfast.watch.id", id))
	return append(attrs, k.Attribute("holdfast.watch.range_end", []byte(end))...)
}
