package backend

import (
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
)

// Observer is told what the calls come to, for metrics. It must not block.
type Observer interface {
	// Request tells how long a write or a read took from its arrival to its answer. What another node may be asked instead is none.
	Request(kind RequestKind, failed bool, took time.Duration)
	// Ranged tells how long a read of a range took once its view was there, Ops what other reads of keys did.
	Ranged(failed bool, took time.Duration)
	Ops(ops mvcc.Ops)
	// Hashed tells how long it took to hash the database, or the keys up to a revision.
	Hashed(keys bool, took time.Duration)
	// Promoted tells that a learner was promoted, or in etcd's words why not.
	Promoted(refusal string)
}

// RequestKind is what etcd tells requests apart by.
type RequestKind int

// The kinds that are told of.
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
	// RequestKinds is how many there are.
	RequestKinds
)

// String is etcd's name of the kind.
func (k RequestKind) String() string {
	return [RequestKinds]string{
		RequestRange: "Range", RequestReadonlyTxn: "ReadonlyTxn", RequestPut: "Put", RequestDeleteRange: "DeleteRange", RequestTxn: "Txn",
		RequestCompaction: "Compaction", RequestLeaseGrant: "LeaseGrant", RequestLeaseRevoke: "LeaseRevoke", RequestAlarm: "Alarm",
	}[k]
}
