package lease

import (
	"slices"

	"github.com/tidwall/btree"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// TTLMaxS is the longest TTL that can be granted, in seconds, as in etcd.
const TTLMaxS = 9_000_000_000

// Lease is one granted lease.
type Lease struct {
	// ID is never 0.
	ID int64
	// TTLS is the granted time to live in seconds.
	TTLS int64
	// RemainingTTLS is the remaining TTL in seconds at the last checkpoint, or 0 if there has been
	// no checkpoint since the last renewal.
	RemainingTTLS int64
	// GrantedSequence is the sequence number of the grant. It distinguishes the lease from a later
	// one with the same ID, and is 0 if the lease comes from a database that does not record it.
	GrantedSequence uint64
	// CheckpointSequence is the sequence number of the last change to RemainingTTLS, or 0.
	CheckpointSequence uint64
}

// attachment links one key to one lease. The trees order IDs as unsigned integers, like the
// bucket, so every lease sorts after the invalid ID 0.
type attachment struct {
	lease uint64
	key   string
}

func attachmentLess(a, b attachment) bool {
	if a.lease != b.lease {
		return a.lease < b.lease
	}
	return a.key < b.key
}

// Table is the mutable lease table used by apply.
type Table struct {
	state
	view *View // cached View of the current state; nil until requested
}

// New returns a table without leases, at sequence 0 and epoch 0.
func New() *Table {
	return &Table{
		leases:  btree.NewMap[uint64, Lease](0),
		keys:    btree.NewBTreeGOptions(attachmentLess, btree.Options{NoLocks: true}),
		cluster: &feedv1.View{},
	}
}

// View returns an immutable snapshot of the table. It returns the same View until the table
// changes.
func (t *Table) View() *View {
	if t.view == nil {
		t.view = &View{t.state}
		t.view.leases = t.leases.Copy()
		t.view.keys = t.keys.Copy()
	}
	return t.view
}

// next advances the lease sequence and returns the new number.
func (t *Table) next() uint64 {
	t.view = nil
	t.sequence++
	return t.sequence
}

// Grant adds a lease. It returns, in etcd's order, ErrGRPCLeaseNotFound for ID 0,
// ErrGRPCLeaseTTLTooLarge or ErrGRPCLeaseExist.
func (t *Table) Grant(id, ttlS int64) (*feedv1.LeaseChange, error) {
	switch {
	case id == 0:
		return nil, rpctypes.ErrGRPCLeaseNotFound
	case ttlS > TTLMaxS:
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	case t.Exists(id):
		return nil, rpctypes.ErrGRPCLeaseExist
	}
	change := &feedv1.LeaseChange{
		Sequence: t.next(),
		Change:   &feedv1.LeaseChange_Granted{Granted: &feedv1.LeaseGranted{Id: id, TtlS: ttlS}},
	}
	t.leases.Set(uint64(id), Lease{ID: id, TTLS: ttlS, GrantedSequence: change.Sequence})
	return change, nil
}

// Revoke removes leases and detaches their keys in a single change. revision is the
// revision that deleted their keys, or 0 if they had none. expired is set if their owner found that
// they had expired. If any ID is unknown, Revoke changes nothing and returns ErrGRPCLeaseNotFound.
func (t *Table) Revoke(ids []int64, expired bool, revision int64) (*feedv1.LeaseChange, error) {
	for _, id := range ids {
		if !t.Exists(id) {
			return nil, rpctypes.ErrGRPCLeaseNotFound
		}
	}
	change := &feedv1.LeaseChange{
		Sequence: t.next(),
		Change: &feedv1.LeaseChange_Revoked{Revoked: &feedv1.LeaseRevoked{
			Ids: ids, Expired: expired, Revision: revision,
		}},
	}
	for _, id := range ids {
		var hint btree.PathHint
		for _, key := range slices.Backward(t.KeyStrings(id)) { // backwards, so that a tree node's other keys do not move
			t.keys.DeleteHint(attachment{uint64(id), key}, &hint)
		}
		t.leases.Delete(uint64(id))
	}
	return change, nil
}

// Remove removes an existing lease and leaves its keys attached to the ID. An import uses it, because
// the source's revisions that delete those keys may arrive later.
func (t *Table) Remove(id int64) *feedv1.LeaseChange {
	t.leases.Delete(uint64(id))
	return &feedv1.LeaseChange{
		Sequence: t.next(), Change: &feedv1.LeaseChange_Revoked{Revoked: &feedv1.LeaseRevoked{Ids: []int64{id}}},
	}
}

// Checkpoint records a lease's remaining TTL in seconds; 0 clears it. The caller must check that the sender
// owns the lease. decided is the lease sequence number as of which the remaining TTL was computed. A
// checkpoint that predates the latest grant or clearing is rejected, because it could shorten a TTL that a
// client has been promised since.
//
// It returns ErrGRPCLeaseNotFound, ErrRemaining if remainingS is outside [0, TTL], or ErrLate.
func (t *Table) Checkpoint(id, remainingS int64, decided uint64) (*feedv1.LeaseChange, error) {
	l, ok := t.Get(id)
	switch {
	case !ok:
		return nil, rpctypes.ErrGRPCLeaseNotFound
	case remainingS < 0 || remainingS > l.TTLS:
		return nil, ErrRemaining
	case remainingS > 0 && max(l.GrantedSequence, l.CheckpointSequence) > decided:
		return nil, ErrLate
	}
	l.RemainingTTLS, l.CheckpointSequence = remainingS, t.next()
	change := &feedv1.LeaseChange{
		Sequence: l.CheckpointSequence,
		Change: &feedv1.LeaseChange_Checkpoint{Checkpoint: &feedv1.LeaseCheckpoint{
			Id: id, RemainingTtlS: remainingS,
		}},
	}
	t.leases.Set(uint64(id), l)
	return change, nil
}

// Attach attaches a key to a lease. The caller has detached it from its previous one, and the writer of
// the key has checked that the lease exists. A key from an old database whose lease is gone stays
// attached to that ID, so that a running node and a restarted one agree on which keys a later lease
// with the same ID deletes.
func (t *Table) Attach(id int64, key []byte) {
	t.view = nil
	t.keys.Set(attachment{uint64(id), string(key)})
}

// Detach detaches a key from lease id, if it is attached to that lease.
func (t *Table) Detach(id int64, key []byte) {
	t.view = nil
	t.keys.Delete(attachment{uint64(id), string(key)})
}

// Load is the stored state from which Restore rebuilds a table.
type Load struct {
	Sequence uint64
	// LeaseMembership is the lease-service membership, or nil if none was stored.
	LeaseMembership *feedv1.View
	// Leases may be in any order.
	Leases []Lease
	// Keys calls fn for every key that is attached to a lease.
	Keys func(fn func(key string, lease int64))
}

// Restore rebuilds a table from stored state. It advances the sequence to cover every grant and
// checkpoint, even if the stored sequence is lower: a lease that appeared to be granted after every
// expiry decision could never expire.
func Restore(l Load) *Table {
	t := New()
	t.sequence = l.Sequence
	if l.LeaseMembership != nil {
		t.setCluster(l.LeaseMembership)
	}
	for _, lease := range l.Leases {
		t.leases.Set(uint64(lease.ID), lease)
		t.sequence = max(t.sequence, lease.GrantedSequence, lease.CheckpointSequence)
	}
	if l.Keys != nil {
		l.Keys(func(key string, lease int64) {
			t.keys.Set(attachment{uint64(lease), key})
		})
	}
	return t
}
