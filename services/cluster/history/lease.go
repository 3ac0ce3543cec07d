package history

import (
	"bytes"
	"fmt"
)

// EstimatedTTL is the TTL in seconds with which a lease is granted again if its old one is unknown.
const EstimatedTTL = 60

// Leases says which keys with a lease a plan may write. Locks, elections and registrations are such
// keys. Their clients do not notice a deletion, so a second one can take the lock. And a lock that was
// released looks just like a key that was deleted by mistake.
type Leases uint8

const (
	// SkipLeases skips each key that has or had a lease.
	SkipLeases Leases = iota
	// RestoreLeases puts such keys back, except for those of etcd's locks and elections. It never takes
	// a key from its lease.
	RestoreLeases
	// IncludeLeases treats them like other keys. It needs the user's consent.
	IncludeLeases
)

// Decide returns the action that removes a difference, or the reason not to.
func (l Leases) Decide(d Difference) Action {
	then, now := d.Then.GetLease(), d.Now.GetLease()
	switch {
	case d.None():
		return Unchanged
	case then != 0 && now != 0 && then != now:
		// The old lease may still exist: it has not expired yet, or an earlier run has granted it again.
		return SkipLease
	case (then != 0 || now != 0) && l.protects(d):
		return SkipLeased
	case d.Then == nil:
		return Delete
	case d.Now == nil:
		return Recreate
	}
	return Revert
}

// protects reports whether a key that has or had a lease must stay as it is.
func (l Leases) protects(d Difference) bool {
	if l == RestoreLeases {
		// etcd's locks and elections name each key after its lease.
		return d.Then.GetLease() == 0 || bytes.HasSuffix(d.Key(), fmt.Appendf(nil, "/%x", d.Then.GetLease()))
	}
	return l == SkipLeases
}
