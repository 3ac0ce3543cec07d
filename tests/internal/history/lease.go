package history

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// Lease records one lease and the responses its client received. It is safe for concurrent use.
type Lease struct {
	ID  int64
	TTL time.Duration // the requested TTL, then the granted TTL
	// GrantCall is the time of the grant request.
	GrantCall time.Duration

	mu       sync.Mutex
	granted  Outcome
	renewals []Renewal
	revoked  time.Duration // time of the first revoke request; 0 if none
	// revokedBy is when a revoke was acknowledged, or 0 if none was.
	revokedBy time.Duration
	gone      []Gone
	kept      bool // a client keeps the lease alive until the run ends
	tried     time.Duration
}

// Renewal is an acknowledged keepalive.
type Renewal struct{ Call, Return time.Duration }

// Gone is an observation that the lease no longer exists.
type Gone struct {
	At  time.Duration
	How string
}

// Granted records the outcome of the grant and the granted TTL.
func (l *Lease) Granted(o Outcome, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.granted = o
	if o == Done {
		l.TTL = ttl
	}
}

// Renew records an acknowledged keepalive.
func (l *Lease) Renew(r Renewal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewals = append(l.renewals, r)
}

// Tried records that a grant or keepalive was in flight until the given time, regardless of its
// outcome.
func (l *Lease) Tried(at time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tried = max(l.tried, at)
}

// Revoke records a revoke request. From then on, the end of the lease does not count as early.
func (l *Lease) Revoke(call time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.revoked == 0 {
		l.revoked = call
	}
}

// Revoked records an acknowledged revoke: the lease and its keys are gone.
func (l *Lease) Revoked(at time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revokedBy = at
}

// endsBy returns the time at which a revoke was acknowledged, or never.
func (l *Lease) endsBy() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.revokedBy == 0 {
		return never
	}
	return l.revokedBy
}

const never = time.Duration(1<<63 - 1)

// Went records an observation that the lease no longer exists.
func (l *Lease) Went(g Gone) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gone = append(l.gone, g)
}

// Keep sets whether the lease is kept alive until the run ends.
func (l *Lease) Keep(kept bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kept = kept
}

// Kept reports whether a client keeps the lease alive.
func (l *Lease) Kept() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.kept
}

// Renewals returns the number of acknowledged keepalives.
func (l *Lease) Renewals() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.renewals)
}

// CheckLeases reports leases that expired early. A lease can be observed missing only after it
// ends, so an observation less than one TTL after an acknowledged keepalive was sent proves an
// early expiry.
func CheckLeases(leases []*Lease, r *Resolved, j *Joined) []Violation {
	f := &findings{check: "lease"}
	byID := map[int64]*Lease{}
	for _, l := range leases {
		byID[l.ID] = l
	}
	// The deletion of a lease's keys is also an observation of its end.
	for _, c := range r.Expired {
		before, _ := j.At(c.Revision - 1)
		id := endedLease(before, *c)
		if byID[id] == nil {
			f.add("nobody asked for lease %x, which ended at %d", id, c.Revision)
			continue
		}
		byID[id].Went(Gone{c.First, c.Events[0].String()})
	}
	for _, l := range leases {
		l.check(f)
	}
	return f.all
}

func (l *Lease) check(f *findings) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.gone) == 0 || l.granted != Done {
		return
	}
	first := l.first()
	if l.revoked != 0 && l.revoked <= first.At {
		return // revoked by its client
	}
	for _, r := range append([]Renewal{{Call: l.GrantCall}}, l.renewals...) {
		if first.At < r.Call+l.TTL {
			f.add("lease %x of %v was gone at %v (%s), %v after the sending at %v of a keepalive that was acknowledged at %v",
				l.ID, l.TTL, first.At, first.How, first.At-r.Call, r.Call, r.Return)
			return
		}
	}
}

// CheckLate reports leases that expired late. Given a lease's TTL, last renewal and first observed
// absence, latest returns the deadline for that observation. Leases that were revoked or never
// observed missing are skipped.
func CheckLate(leases []*Lease, latest func(ttl, renewed, gone time.Duration) time.Duration) []Violation {
	f := &findings{check: "late lease"}
	for _, l := range leases {
		l.mu.Lock()
		if len(l.gone) > 0 && l.granted == Done && l.revoked == 0 {
			first := l.first()
			if by := latest(l.TTL, l.tried, first.At); first.At > by {
				f.add("lease %x of %v, renewed last at %v at the latest, was seen to be gone only at %v (%s), not by %v",
					l.ID, l.TTL, l.tried, first.At, first.How, by)
			}
		}
		l.mu.Unlock()
	}
	return f.all
}

// first returns the earliest observation that the lease is gone. l.mu must be held and l.gone must
// not be empty.
func (l *Lease) first() Gone {
	return slices.MinFunc(l.gone, func(a, b Gone) int { return cmp.Compare(a.At, b.At) })
}

// endedLease returns the ID of the lease whose keys c deleted, if c deleted all of them and changed
// nothing else. Otherwise it returns 0.
func endedLease(before *State, c Change) int64 {
	id := int64(0)
	for _, e := range c.Events {
		kv, ok := before.Get(e.Key)
		if !e.Deleted || !ok || kv.LeaseID == 0 || (id != 0 && id != kv.LeaseID) {
			return 0
		}
		id = kv.LeaseID
	}
	if len(c.Events) != len(before.OfLease(id)) {
		return 0
	}
	return id
}
