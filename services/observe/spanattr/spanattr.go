// Package spanattr has the span attributes that several services set: keys, leases, and why a trace was kept.
package spanattr

import (
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

// The names of attributes.
const (
	Key      = "holdfast.key"
	KeptKey  = "holdfast.kept"
	LeaseID  = "holdfast.lease.id"
	LeaseTTL = "holdfast.lease.ttl_s"
)

// KeptPerSecond and KeptBurst limit the traces that a process keeps for one reason.
const (
	KeptPerSecond = 10
	KeptBurst     = 100
)

// Kept returns the option with which the sampler of package telemetry accepts any span, unless its ratio is 0.
func Kept(reason string) trace.SpanStartOption {
	return trace.WithAttributes(attribute.String(KeptKey, reason))
}

// Lease returns the attributes for the ID of a lease: as a number, and as etcdctl prints it.
func Lease(id int64) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.Int64(LeaseID, id), attribute.String("holdfast.lease.hex", fmt.Sprintf("%016x", id)),
	}
}
