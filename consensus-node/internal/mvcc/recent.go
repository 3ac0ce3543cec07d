package mvcc

import (
	"hash/maphash"
	"sync/atomic"
)

// recentMin and recentMax bound how many keys are remembered, both powers of two: some 50 bytes each.
const (
	recentMin = 1 << 8
	recentMax = 1 << 16
)

// recent remembers where the keys lie that were written lately. Most writes go
// to a key that was written before, and a search through the tree reads a dozen
// keys from all over the memory.
//
// The writer alone adds to it, and forgets a key that the tree loses or gives
// another slot. The State's Views look into it too.
type recent struct {
	seed maphash.Seed
	// sets hold the last two keys of each hash.
	sets []set
}

// set holds two keys whose hashes lead to it.
type set [2]atomic.Pointer[remembered]

// remembered is an entry of the tree. An older View's tree may have another
// slot for the key, of before a compaction: since is the compact revision when
// the entry was noted, and Views of a lower one must not use it.
type remembered struct {
	entry

	since int64
}

func newRecent(places int) *recent {
	return &recent{seed: maphash.MakeSeed(), sets: make([]set, places/2)}
}

// grown has room for four times as many keys, so that few push out another, within the bounds.
func (r *recent) grown(keys int) *recent {
	n := 2 * len(r.sets)
	for n < recentMax && n < 4*keys {
		n *= 2
	}
	if n == 2*len(r.sets) {
		return r
	}
	next := newRecent(n)
	for i := range r.sets {
		for k := range r.sets[i] {
			if e := r.sets[i][k].Load(); e != nil {
				next.set(e.key).add(e)
			}
		}
	}
	return next
}

func (r *recent) set(key string) *set {
	return &r.sets[maphash.String(r.seed, key)&uint64(len(r.sets)-1)]
}

func (s *set) find(key string) *remembered {
	for i := range s {
		if e := s[i].Load(); e != nil && e.key == key {
			return e
		}
	}
	return nil
}

// add takes a key that is not there.
func (s *set) add(e *remembered) {
	if last := s[0].Load(); last != nil {
		s[1].Store(last)
	}
	s[0].Store(e)
}

func (s *set) forget(key string) {
	for i := range s {
		if e := s[i].Load(); e != nil && e.key == key {
			s[i].Store(nil)
		}
	}
}

// find is find in the State's tree, for a key that is about to be written.
func (s *State) find(key []byte) (entry, *history) {
	if r := s.recent.set(borrow(key)).find(borrow(key)); r != nil {
		return r.entry, r.slot.Load()
	}
	e, h := find(s.tree, key)
	if h != nil {
		s.remember(e)
	}
	return e, h
}

// remember takes an entry of the tree that is not remembered.
func (s *State) remember(e entry) {
	s.recent = s.recent.grown(s.tree.Len())
	s.recent.set(e.key).add(&remembered{entry: e, since: s.compact})
}

// lookup returns the history of key, nil if the index has none. In a View it may be the history of a key that was made later.
func (s *snapshot) lookup(key []byte) *history {
	if r := s.recent.set(borrow(key)).find(borrow(key)); r != nil && r.since <= s.compact {
		return r.slot.Load()
	}
	return lookup(s.tree, key)
}

// histories calls fn for the history of each key of a span in key order until it returns false. That of a single key is the one that lookup gives.
func (s *snapshot) histories(keys span, fn func(*history) bool) {
	if !keys.single() {
		keys.each(s.tree, func(_ entry, h *history) bool { return fn(h) })
	} else if h := s.lookup(keys.key); h != nil {
		fn(h)
	}
}
