package spans

import (
	"iter"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/internal/spanattr"
)

// Keys describes messages, and shows as much of their keys as its value says.
type Keys spanattr.Keys

func (k Keys) attribute(name string, key []byte) []attribute.KeyValue {
	return spanattr.Keys(k).Attribute(name, key)
}

// List calls spanattr.Keys.List.
func (k Keys) List(span trace.Span, event string, all iter.Seq[[]byte], at trace.EventOption) {
	spanattr.Keys(k).List(span, event, all, at)
}

// Watch returns the attributes that identify a watch on its stream.
func (k Keys) Watch(id int64, key, end string) []attribute.KeyValue {
	attrs := append(k.attribute("holdfast.watch.key", []byte(key)), attribute.Int64("holdfast.watch.id", id))
	return append(attrs, k.attribute("holdfast.watch.range_end", []byte(end))...)
}
