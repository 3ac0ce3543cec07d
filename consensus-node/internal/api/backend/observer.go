package backend

import (
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

// Observer receives the outcomes of calls, for metrics. Its methods must not block.
type Observer interface {
	// Request reports the time from a call's arrival to its answer. Redirected calls are excluded.
	// exemplar is the call's trace if it has one, and otherwise zero.
	Request(kind RequestKind, failed bool, took time.Duration, exemplar trace.TraceID)
	// Ranged reports the time to read a range from a read snapshot, and Ops the operations of a read-only
	// transaction.
	Ranged(failed bool, took time.Duration)
	Ops(ops mvcc.Ops)
	// Hashed reports the time to hash the database or, if keys is set, the keys up to a revision.
	Hashed(keys bool, took time.Duration)
	// Promoted reports a learner's promotion. refusal is etcd's error text, or empty on success.
	Promoted(refusal string)
}

// RequestKind is the request type in etcd's latency metrics.
type RequestKind int

// The kinds of request. RequestOther is not reported.
const (
	RequestOther RequestKind = iota
	RequestRange
	RequestReadonlyTxn
	RequestPut
	RequestDeleteRange
	RequestTxn
	RequestCompaction
	RequestLeaseGrant
	RequestLeaseRevoke
	RequestAlarm
	// RequestKinds is the number of kinds.
	RequestKinds
)

// String returns etcd's name for the kind.
func (k RequestKind) String() string {
	return [RequestKinds]string{
		RequestRange: "Range", RequestReadonlyTxn: "ReadonlyTxn", RequestPut: "Put", RequestDeleteRange: "DeleteRange", RequestTxn: "Txn",
		RequestCompaction: "Compaction", RequestLeaseGrant: "LeaseGrant", RequestLeaseRevoke: "LeaseRevoke", RequestAlarm: "Alarm",
	}[k]
}
