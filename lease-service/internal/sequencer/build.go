package sequencer

import (
	"maps"
	"slices"
	"sort"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Table is the lease table as of one lease sequence number.
type Table struct {
	Sequence        uint64
	LeaseMembership *feedv1.View
	Leases          []*consensusv1.LeaseEntry
	// SettledInMs is the longest time, in milliseconds, for which an owner under an older membership
	// may still acknowledge keepalives; nil if unknown.
	SettledInMs *uint32
}

// Build is a table being read in pages.
type Build struct {
	pages []page
	// view and settledInMs come from the first page.
	membership  *feedv1.View
	settledInMs *uint32
	// leases accumulates the entries of all pages.
	leases []*consensusv1.LeaseEntry
	more   bool
}

// page records that the lease IDs after the previous page and up to last, in unsigned order, were read at the
// given lease sequence.
type page struct {
	last     uint64
	sequence uint64
}

// Begin starts a table read and discards any read in progress.
func (f *Follower) Begin() *Build {
	f.build = &Build{more: true}
	return f.build
}

// Abandon ends a read that failed.
func (f *Follower) Abandon() {
	f.build = nil
	f.forget()
}

// After returns the ID after which the next page begins.
func (b *Build) After() int64 {
	if len(b.pages) == 0 {
		return 0
	}
	return int64(b.pages[len(b.pages)-1].last)
}

// Add appends the next page.
func (b *Build) Add(response *consensusv1.LeaseTableResponse) {
	if len(b.pages) == 0 {
		b.membership, b.settledInMs = response.GetLeaseMembership(), response.SettledInMs
	}
	next := page{last: ^uint64(0), sequence: response.GetSequence()}
	if n := len(response.GetLeases()); response.GetMore() && n > 0 {
		next.last = uint64(response.GetLeases()[n-1].GetId())
	}
	b.pages = append(b.pages, next)
	b.leases = append(b.leases, response.GetLeases()...)
	b.more = response.GetMore() && len(response.GetLeases()) > 0
}

// Span returns the lowest and highest lease sequence at which a page was read. The changes in
// (from, to] are needed to merge the pages.
func (b *Build) Span() (from, to uint64) {
	for i, p := range b.pages {
		if i == 0 {
			from = p.sequence
		}
		from, to = min(from, p.sequence), max(to, p.sequence)
	}
	return from, to
}

// Done reports whether all pages have been added.
func (b *Build) Done() bool { return !b.more }

// Finish merges the pages of a completed read into a table, advances the position to it and returns
// the changes that follow it. ok is false if changes between the pages are missing, and the
// table must be read again. The table is nil if the position has already reached it.
func (f *Follower) Finish() (table *Table, changes []*feedv1.LeaseChange, ok bool) {
	build := f.build
	f.build = nil
	if build != nil && build.Done() {
		table, ok = f.compose(build)
	}
	if ok {
		f.NoteHead(table.Sequence)
		if f.loaded && table.Sequence <= f.position {
			table = nil
		} else {
			f.loaded, f.position = true, table.Sequence
		}
	}
	f.forget()
	return table, f.drain(nil), ok
}

// compose merges the pages into one table as of the newest page's sequence, by replaying the buffered changes
// that older pages lack. It returns false if one of those changes is missing.
func (f *Follower) compose(b *Build) (*Table, bool) {
	first, last := b.Span()
	table := &Table{Sequence: last, LeaseMembership: b.membership, Leases: b.leases, SettledInMs: b.settledInMs}
	if first == last {
		return table, true
	}
	// The view came with the first page.
	viewAt := b.pages[0].sequence
	leases := make(map[int64]*consensusv1.LeaseEntry, len(b.leases))
	for _, entry := range b.leases {
		leases[entry.GetId()] = entry
	}
	for sequence := first + 1; sequence <= last; sequence++ {
		change, ok := f.kept[sequence]
		if !ok {
			return nil, false
		}
		if change.GetView() != nil && sequence > viewAt {
			table.LeaseMembership, table.SettledInMs = change.GetView(), nil
		}
		b.replay(change, leases)
	}
	table.Leases = slices.AppendSeq(make([]*consensusv1.LeaseEntry, 0, len(leases)), maps.Values(leases))
	return table, true
}

// replay applies a change to the leases whose page was read before it.
func (b *Build) replay(change *feedv1.LeaseChange, leases map[int64]*consensusv1.LeaseEntry) {
	if granted := change.GetGranted(); granted != nil && b.before(granted.GetId(), change.GetSequence()) {
		leases[granted.GetId()] = &consensusv1.LeaseEntry{
			Id: granted.GetId(), TtlS: granted.GetTtlS(), GrantedSequence: change.GetSequence(),
		}
	}
	for _, id := range change.GetRevoked().GetIds() {
		if b.before(id, change.GetSequence()) {
			delete(leases, id)
		}
	}
	if c := change.GetCheckpoint(); c != nil && b.before(c.GetId(), change.GetSequence()) {
		if old, ok := leases[c.GetId()]; ok {
			leases[c.GetId()] = &consensusv1.LeaseEntry{
				Id: old.GetId(), TtlS: old.GetTtlS(), RemainingTtlS: c.GetRemainingTtlS(), GrantedSequence: old.GetGrantedSequence(),
			}
		}
	}
}

// before reports whether the page that covers id was read before sequence.
func (b *Build) before(id int64, sequence uint64) bool {
	i := sort.Search(len(b.pages), func(i int) bool { return b.pages[i].last >= uint64(id) })
	return b.pages[i].sequence < sequence
}
