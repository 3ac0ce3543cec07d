package sequencer

import (
	"maps"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// keptMax limits the buffered changes, which wait for a missing predecessor or for a table read. On overflow
// the older ones are dropped: the next table read includes them, whereas merging its pages needs the changes
// that arrive during the read.
const keptMax = 1 << 16

// Follower tracks a position in the lease sequence, the gap-free numbering of all lease changes, and the
// changes known beyond it. The zero value is Behind until it has read the lease table.
type Follower struct {
	position uint64
	loaded   bool
	head     uint64
	// kept holds the changes beyond the position and, during a table read, all beyond its first
	// page.
	kept  map[uint64]*feedv1.LeaseChange
	build *Build
}

// Position returns the sequence up to which all changes were returned; ok is false before the first
// table.
func (f *Follower) Position() (position uint64, ok bool) { return f.position, f.loaded }

// Head returns the highest sequence known to exist.
func (f *Follower) Head() uint64 { return f.head }

// NoteHead records that changes exist up to sequence.
func (f *Follower) NoteHead(sequence uint64) { f.head = max(f.head, sequence) }

// Behind reports whether the first table or any known change is missing.
func (f *Follower) Behind() bool { return !f.loaded || f.head > f.position }

// Accept returns the changes that are next in sequence, including buffered ones, and buffers those
// that are early.
func (f *Follower) Accept(changes []*feedv1.LeaseChange) (out []*feedv1.LeaseChange) {
	for _, change := range changes {
		sequence := change.GetSequence()
		f.NoteHead(sequence)
		switch {
		case f.loaded && sequence <= f.position:
		case f.loaded && sequence == f.position+1:
			f.position = sequence
			out = append(out, change)
			if f.build != nil {
				f.keep(change)
			} else {
				delete(f.kept, sequence)
			}
		default:
			f.keep(change)
		}
	}
	return f.drain(out)
}

// keep buffers a change.
func (f *Follower) keep(change *feedv1.LeaseChange) {
	if f.kept == nil {
		f.kept = map[uint64]*feedv1.LeaseChange{}
	}
	if len(f.kept) >= keptMax {
		clear(f.kept)
	}
	f.kept[change.GetSequence()] = change
}

// drain appends the buffered changes that are now next in sequence.
func (f *Follower) drain(out []*feedv1.LeaseChange) []*feedv1.LeaseChange {
	for f.loaded {
		change, ok := f.kept[f.position+1]
		if !ok {
			break
		}
		f.position++
		out = append(out, change)
		if f.build == nil {
			delete(f.kept, f.position)
		}
	}
	return out
}

// forget drops buffered changes at or below the position. No table read may be in progress.
func (f *Follower) forget() {
	maps.DeleteFunc(f.kept, func(sequence uint64, _ *feedv1.LeaseChange) bool { return f.loaded && sequence <= f.position })
}
