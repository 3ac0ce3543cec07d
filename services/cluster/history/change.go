package history

import (
	"bytes"
	"iter"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

// Change summarizes what one revision, or all revisions of a plan, did to the keys of a query.
type Change struct {
	Revision int64
	Time     Stamp
	// Created, Updated and Deleted are numbers of keys.
	Created, Updated, Deleted int64
	// Key is the key if there is only one, and otherwise the longest common prefix of the keys.
	Key []byte
	// ValueBytes is the total size of the values that were written.
	ValueBytes int64
	// Undo is set if the change has a label: it is an undo, or a [Transfer]. [IsUndo] reports which.
	// Revision is then the last of its revisions.
	Undo *historyv1.Undo
	// UndoKnown is set if the source would know that the change is an undo.
	UndoKnown bool
	// resumed is set if the change consists of several runs of a transfer, which may have written a key twice.
	resumed bool
	// listed has the revisions if the change is the sum of those that the user has listed; see [Cluster.FindListed].
	listed []int64
}

// IsUndo reports whether a label, which may be nil, is that of an undo. That of a [Transfer] names no revision.
func IsUndo(label *historyv1.Undo) bool { return label.GetReverts() != 0 || label.GetReturnsTo() != 0 }

// Revisions returns the change's revisions, oldest first.
func (c Change) Revisions() []int64 {
	if revisions := c.Undo.GetRevisions(); len(revisions) > 0 {
		return revisions
	}
	if c.listed != nil {
		return c.listed
	}
	return []int64{c.Revision}
}

// Keys returns the number of keys that changed.
func (c Change) Keys() int64 { return c.Created + c.Updated + c.Deleted }

// addCounts adds the numbers of keys and bytes of another change, and shortens the common prefix to include its keys.
func (c *Change) addCounts(other Change) {
	c.Created += other.Created
	c.Updated += other.Updated
	c.Deleted += other.Deleted
	c.ValueBytes += other.ValueBytes
	c.Key = c.Key[:commonPrefixBytes(c.Key, other.Key)]
}

func commonPrefixBytes(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// Stamp says when a revision was written. Each of its times is zero if it is unknown.
type Stamp struct {
	At time.Time
	// Earliest and Latest are the bounds of an unknown At.
	Earliest, Latest time.Time
}

// Summary turns events, oldest first, into changes, newest first.
type Summary struct {
	// Limit is the number of newest changes that must be kept, or 0 for all.
	Limit   int
	changes []Change
}

// Add adds the next event, which happened at the given time.
func (s *Summary) Add(event *mvccpb.Event, at Stamp) {
	kv := event.GetKv()
	if n := len(s.changes); n == 0 || s.changes[n-1].Revision != kv.GetModRevision() {
		if s.Limit > 0 && n/2 >= s.Limit {
			s.changes = slices.Delete(s.changes, 0, n-s.Limit)
		}
		s.changes = append(s.changes, Change{Revision: kv.GetModRevision(), Time: at, Key: bytes.Clone(kv.GetKey())})
	}
	c := &s.changes[len(s.changes)-1]
	c.Key = c.Key[:commonPrefixBytes(c.Key, kv.GetKey())]
	switch c.ValueBytes += int64(len(kv.GetValue())); {
	case event.GetType() == mvccpb.Event_DELETE:
		c.Deleted++
	case kv.GetVersion() == 1:
		c.Created++
	default:
		c.Updated++
	}
}

// Emit passes the changes to emit, newest first, and reports whether it wants more.
func (s *Summary) Emit(emit func(Change) bool) bool {
	for _, c := range slices.Backward(s.changes) {
		if !emit(c) {
			return false
		}
	}
	return true
}

// Difference is a key in two states. One of them is nil if the key does not exist there.
type Difference struct{ Then, Now *mvccpb.KeyValue }

// Key returns the key.
func (d Difference) Key() []byte {
	if d.Then != nil {
		return d.Then.GetKey()
	}
	return d.Now.GetKey()
}

// None reports whether the key has the same value and lease in both states, or exists in neither.
func (d Difference) None() bool {
	return (d.Then == nil) == (d.Now == nil) && bytes.Equal(d.Then.GetValue(), d.Now.GetValue()) && d.Then.GetLease() == d.Now.GetLease()
}

// Compare pairs the keys of two scans, in order. It includes the keys that do not differ.
func Compare(then, now iter.Seq2[*mvccpb.KeyValue, error]) iter.Seq2[Difference, error] {
	return Sequence(func(emit func(Difference) bool) error {
		next, stop := iter.Pull2(now)
		defer stop()
		current, err, _ := next()
		for old, thenErr := range then {
			if thenErr != nil {
				return thenErr
			}
			for ; current != nil && bytes.Compare(current.GetKey(), old.GetKey()) < 0; current, err, _ = next() {
				if !emit(Difference{Now: current}) {
					return nil
				}
			}
			if err != nil {
				return err
			}
			d := Difference{Then: old}
			if current != nil && bytes.Equal(current.GetKey(), old.GetKey()) {
				d.Now = current
				current, err, _ = next()
			}
			if !emit(d) {
				return nil
			}
		}
		for current != nil && emit(Difference{Now: current}) {
			current, err, _ = next()
		}
		return err
	})
}
