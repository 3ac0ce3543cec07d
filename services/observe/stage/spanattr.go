package stage

import (
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

// This file has the span attributes that several services set: keys, leases, and why a trace was kept.

// The names of attributes.
const (
	KeyAttribute      = "holdfast.key"
	KeptAttribute     = "holdfast.kept"
	LeaseIDAttribute  = "holdfast.lease.id"
	LeaseTTLAttribute = "holdfast.lease.ttl_s"
)

// KeptPerSecond and KeptBurst limit the traces that a process keeps for one reason.
const (
	KeptPerSecond = 10
	KeptBurst     = 100
)

// Kept returns the option with which the sampler of package telemetry accepts any span, unless its ratio is 0.
func Kept(reason string) trace.SpanStartOption {
	return trace.WithAttributes(attribute.String(KeptAttribute, reason))
}

// LeaseAttributes returns the attributes for the ID of a lease: as a number, and as etcdctl prints it.
func LeaseAttributes(id int64) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.Int64(LeaseIDAttribute, id), attribute.String("holdfast.lease.hex", fmt.Sprintf("%016x", id)),
	}
}
