// Package changelog remembers what the key history does not hold: when revisions were applied, and
// between which revisions leases, users and roles changed. Backups read it through the Changelog
// service.
//
// The log is in memory, is bounded, and is not replicated. A caller that asks for changes that the log no
// longer has gets the current leases, users and roles instead.
package changelog

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/services/api"
)

const (
	// weightMax limits the total weight of the stored changes. At the limit the oldest quarter is dropped. A lease
	// change weighs 1. An auth change weighs 1 for each weightBytes that it has allocated, but at least authWeight,
	// because a response has all users and roles for each.
	weightMax   = 1 << 16
	weightBytes = 256
	authWeight  = 64
	// timesMax limits the stored apply times of revisions. At the limit the older ones are thinned to one a
	// second, or dropped.
	timesMax = 1 << 16
)

// change is a grant, a revocation or, if auth is set, a change of users or roles.
type change struct {
	index            uint64
	revision, unixNs int64
	lease, ttlS      int64
	auth             *auth.Stored
	weight           int32

	revoked, deletedKeys, late bool
}

type revisionTime struct {
	revision, unixNs int64
	late             bool
}

// Log holds recent changes. It is safe for concurrent use. Call Reset first, and record each change before
// the state that includes it becomes visible to readers.
type Log struct {
	mu sync.Mutex
	// The log may lack changes at or before floorIndex, all of which have at most floorRevision.
	floorIndex    uint64
	floorRevision int64
	changes       []change
	weight        int
	authVersion   api.AuthVersion
	authBytes     int64 // the AllocatedBytes of that version
	times         []revisionTime
	startedNs     int64 // the time of the first Reset
	// current is unset while the node may apply changes long after their commit.
	current bool
}

// SetCurrent sets whether the node applies changes as they are committed. Times are marked as late otherwise.
func (l *Log) SetCurrent(current bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current = current
}

// Reset forgets all changes. view is a state that was loaded from a database.
func (l *Log) Reset(view *apply.View, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.floorIndex, l.floorRevision, l.authVersion = view.Index, view.KV.Revision(), view.Auth.Version()
	l.authBytes = view.Auth.AllocatedBytes()
	l.changes, l.weight, l.startedNs = nil, 0, cmp.Or(l.startedNs, now.UnixNano())
	l.times = append(l.times, revisionTime{view.KV.Revision(), now.UnixNano(), true})
}

// RecordLeases records the grants and revocations of an entry.
func (l *Log) RecordLeases(result *apply.Result, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, leases := range result.LeaseChanges {
		c := change{index: result.Batch.Index, revision: result.LeaseRevisions[i], unixNs: now.UnixNano(), weight: 1}
		if granted := leases.GetGranted(); granted != nil {
			c.lease, c.ttlS = granted.GetId(), granted.GetTtlS()
			l.add(c)
		}
		for _, id := range leases.GetRevoked().GetIds() {
			c.lease, c.revoked, c.deletedKeys = id, true, leases.GetRevoked().GetRevision() != 0
			l.add(c)
		}
	}
}

// RecordAuth records the auth state after an entry, if it has changed. The commands of an entry are
// concurrent, so placing the change after the entry's last revision is a valid order.
func (l *Log) RecordAuth(view *apply.View, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if version := view.Auth.Version(); version != l.authVersion {
		// The largest weight still leaves room for the change itself, whose memory the current state needs anyway.
		weight := min(max((view.Auth.AllocatedBytes()-l.authBytes)/weightBytes, authWeight), weightMax/2)
		l.authVersion, l.authBytes = version, view.Auth.AllocatedBytes()
		l.add(change{index: view.Index, revision: view.KV.Revision(), unixNs: now.UnixNano(), auth: new(view.Auth.Stored), weight: int32(weight)})
	}
}

func (l *Log) add(c change) {
	c.late = !l.current
	l.changes, l.weight = append(l.changes, c), l.weight+int(c.weight)
	if l.weight <= weightMax {
		return
	}
	dropped := 0
	for ; l.weight > weightMax*3/4; dropped++ {
		old := l.changes[dropped]
		l.floorIndex, l.floorRevision, l.weight = old.index, old.revision, l.weight-int(old.weight)
	}
	l.changes = slices.Delete(l.changes, 0, dropped)
}

// RecordTime records that the revisions up to revision have been applied.
func (l *Log) RecordTime(revision int64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.times = append(l.times, revisionTime{revision, now.UnixNano(), !l.current}); len(l.times) < timesMax {
		return
	}
	// Keeping the last time of each second can only make a revision appear later.
	const old, second = timesMax * 3 / 4, int64(time.Second)
	kept := l.times[:0]
	for i, t := range l.times {
		if i >= old || t.unixNs/second != l.times[i+1].unixNs/second {
			kept = append(kept, t)
		} else if t.late {
			l.times[i+1].late = true
		}
	}
	dropped := max(len(kept)-old, 0)
	l.times = slices.Delete(kept, 0, dropped)
	l.times[0].late = l.times[0].late || dropped > 0 // it now stands for all earlier revisions
}
