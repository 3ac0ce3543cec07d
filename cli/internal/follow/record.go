package follow

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Kind is the kind of a Record. Backups store these values.
type Kind uint8

const (
	// KindRevision is one whole revision, in Events.
	KindRevision Kind = 1
	// KindGrant is the grant of Lease.
	KindGrant Kind = 2
	// KindRevoke is the end of Lease, of which only the ID is set. Earlier records deleted its keys.
	KindRevoke Kind = 3
	// KindAuth replaces all users, roles and the auth setting with Auth.
	KindAuth Kind = 4
	// KindProgress says that every revision committed before Time has been delivered.
	// One follows each poll. If it has Earliest, the source is a copy of another cluster, whose
	// revisions have been delivered only up to that time.
	KindProgress Kind = 5
)

// Record is one change of the source. The consumer may retain it but must not modify it.
type Record struct {
	Kind Kind
	// Revision is the last revision delivered, including this record.
	Revision int64
	// Time is when the source applied the change if its changelog says so, and otherwise when the
	// follower learned of it. It is never before the change.
	Time time.Time
	// Earliest is set if Time may be much later than the change, which then happened between the two.
	Earliest time.Time
	// Events are in the order of their sub-revisions. They have no previous values.
	Events []*mvccpb.Event
	// Revokes is set if the revision is known to delete the keys of a revoked lease. The next record is then
	// the KindRevoke of that lease.
	Revokes bool
	Lease   Lease
	Auth    *Auth
	// Index, in a progress record, is the new State.Index.
	Index uint64
	// Fenced, in a progress record, is set if the source is fenced. Another cluster may have continued its history
	// since Earliest.
	Fenced bool
	// CopyOf, in a progress record, is Import.Source.
	CopyOf Identity
}

// Complete returns a time before which every change precedes the record.
func (r Record) Complete() time.Time {
	if r.Earliest.IsZero() {
		return r.Time
	}
	return r.Earliest
}

// Lease is a lease with its granted TTL in seconds.
type Lease struct {
	ID, TTL int64
	// Estimated is true if the lease ended before its TTL could be read.
	Estimated bool
}

// State is the revision that a follower has reached, with the leases and users at that point.
type State struct {
	ClusterID uint64
	// Generation identifies the source's history among those with its cluster ID. It is nil if unknown.
	Generation *uint64
	Revision   int64
	// CompactRevision is a revision at which the source is known to be compacted, or 0. No record changes it.
	CompactRevision int64
	// Digest is the [Digest] of Revision. If it is 0, a follower does not compare it with the source.
	Digest uint64
	// Index is a Raft index up to which Leases and Auth include every change, or 0.
	Index uint64
	// Leases maps the ID of each lease to its granted TTL in seconds.
	Leases map[int64]int64
	// Auth may be nil, in which case a follower delivers the source's.
	Auth *Auth
}

// Clone returns a copy that shares only the immutable Auth.
func (s State) Clone() State {
	s.Leases = maps.Clone(s.Leases)
	return s
}

// Apply advances the state by one record.
func (s *State) Apply(r Record) {
	switch r.Kind {
	case KindRevision:
		s.Revision, s.Digest = r.Revision, Digest(r.Events)
	case KindGrant:
		if s.Leases == nil {
			s.Leases = map[int64]int64{}
		}
		s.Leases[r.Lease.ID] = r.Lease.TTL
	case KindRevoke:
		delete(s.Leases, r.Lease.ID)
	case KindAuth:
		s.Auth = r.Auth
	case KindProgress:
		s.Index = r.Index
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// noPuts is the lower half of the digest of a revision without puts.
const noPuts = 1

// Digest returns a checksum of a revision, which is never 0. The lower 32 bits cover the puts and the upper
// 32 the deletions, which a compaction at that revision may remove.
func Digest(events []*mvccpb.Event) uint64 {
	var puts, deletions uint32
	var numbers []byte
	for _, e := range events {
		kv := e.GetKv()
		if len(kv.GetKey()) == 0 {
			continue
		}
		numbers = binary.AppendVarint(numbers[:0], int64(len(kv.GetKey())))
		if e.GetType() == mvccpb.Event_DELETE {
			deletions = crc32.Update(crc32.Update(deletions, castagnoli, numbers), castagnoli, kv.GetKey())
			continue
		}
		for _, n := range [...]int64{kv.GetCreateRevision(), kv.GetVersion(), kv.GetLease()} {
			numbers = binary.AppendVarint(numbers, n)
		}
		for _, part := range [...][]byte{numbers, kv.GetKey(), kv.GetValue()} {
			puts = crc32.Update(puts, castagnoli, part)
		}
	}
	return uint64(deletions)<<32 | uint64(max(puts, noPuts))
}
