// Package quota estimates how much a request may add to the database and checks whether it fits.
// The costs, the default and the limits match etcd 3.7 (server/storage/quota.go).
//
// The package does no I/O; sizes are passed as arguments. The quota is checked before a write is
// proposed, never during apply, because file sizes differ between nodes and apply must be
// deterministic.
//
// # What counts
//
// etcd counts its file size, including free pages, so a cluster that runs out of space must be
// defragmented after compaction. Holdfast counts the bytes in use: pages freed by compaction are
// reused and count as available immediately. The file can exceed the quota because of free pages
// that are too fragmented to use or still held by a reader. Usage.FileMax limits that growth,
// because the file must not outgrow its memory map.
package quota

import (
	"cmp"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// DefaultBytes is the default quota, 2 GiB.
	DefaultBytes = 2 << 30
	// SuggestedMaxBytes is the quota above which etcd logs a warning, 8 GiB.
	SuggestedMaxBytes = 8 << 30
	// None is the quota that leaves only the limit of the file.
	None = -1
)

// etcd's estimates, in bytes, for the metadata of a key and for a lease.
const (
	keyOverhead   = 256
	leaseOverhead = 64
)

// Bytes returns the quota for a --quota-backend-bytes value. Zero selects the default. A negative
// value disables the quota and is returned unchanged.
func Bytes(flag int64) int64 { return cmp.Or(flag, DefaultBytes) }

// Put returns the cost of a put in bytes.
func Put(r *pb.PutRequest) int64 {
	return keyOverhead + int64(len(r.GetKey())) + int64(len(r.GetValue()))
}

// Txn returns the cost in bytes of a transaction's costlier branch, or 0 if it contains no put.
func Txn(r *pb.TxnRequest) int64 { return max(branch(r.GetSuccess()), branch(r.GetFailure())) }

// Grant returns the cost of a lease in bytes.
func Grant() int64 { return leaseOverhead }

func branch(ops []*pb.RequestOp) (bytes int64) {
	for _, op := range ops {
		if put := op.GetRequestPut(); put != nil {
			bytes += Put(put)
		}
		if txn := op.GetRequestTxn(); txn != nil {
			bytes += Txn(txn)
		}
	}
	return bytes
}

// Usage describes a node's database space usage.
type Usage struct {
	// InUse is the database size excluding free pages and including pending writes. File also
	// includes the free pages.
	InUse, File int64
	// FileMax is the maximum file size; 0 means no limit.
	FileMax int64
}

// Fits reports whether a request with the given cost fits. A zero cost always fits. A negative
// quota means no quota.
func (u Usage) Fits(quota, cost int64) bool {
	if cost == 0 {
		return true
	}
	return (quota < 0 || below(u.InUse, cost, quota)) && (u.FileMax == 0 || below(u.File, cost, u.FileMax))
}

// Full reports whether even the smallest write would not fit, so that a node can detect this
// without waiting for a write.
func (u Usage) Full(quota int64) bool { return !u.Fits(quota, 1) }

// Recovered reports whether the database is far enough below its limits to clear NOSPACE. The alarm is
// raised below the quota, by a write that does not fit, so the same write must fit now: the margin is a
// twentieth of the quota or the largest request, whichever is more, but at most half of the quota.
func (u Usage) Recovered(quota, requestBytesMax int64) bool {
	margin := requestBytesMax + keyOverhead
	if quota >= 0 {
		margin = max(min(max(margin, quota/20), quota/2), 1)
	}
	return u.Fits(quota, margin)
}

func below(size, cost, bound int64) bool { return size < math.MaxInt64-cost && size+cost < bound }
