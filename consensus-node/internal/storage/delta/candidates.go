package delta

import (
	"github.com/tidwall/btree"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

const (
	// candidatesMax limits the rows that are remembered as possible bases, and keyBytesMax the part of each key.
	candidatesMax = 8192
	keyBytesMax   = 256
)

// candidate is a row without a base, which later rows can have as theirs.
type candidate struct {
	key string
	rev compressed.Revision
	// wasted is how many bytes its dependents have taken beyond what they would with a base that suits them.
	wasted int
	// dictionaryBytes is the memory of its dictionary while that is cached.
	dictionaryBytes int
}

// candidates holds the latest candidates by key. Keys that sort next to each other tend to have similar values.
type candidates struct {
	byKey btree.Map[string, *candidate]
	ring  []*candidate // in the order of their addition, starting at next
	next  int
	// keyBytes and dictionaryBytes are sums over the ring.
	keyBytes, dictionaryBytes int
}

func shortened(key []byte) string { return string(key[:min(len(key), keyBytesMax)]) }

// add replaces the candidate of key and returns the new one. It forgets the oldest one if there are too many.
func (s *candidates) add(key []byte, rev compressed.Revision, valueBytes int) *candidate {
	c := &candidate{key: shortened(key), rev: rev, dictionaryBytes: dictionaryBytes(valueBytes)}
	s.keyBytes += len(c.key)
	s.dictionaryBytes += c.dictionaryBytes
	if len(s.ring) < candidatesMax {
		s.ring = append(s.ring, c)
	} else {
		oldest := s.ring[s.next]
		s.keyBytes -= len(oldest.key)
		s.dictionaryBytes -= oldest.dictionaryBytes
		s.remove(oldest)
		s.ring[s.next], s.next = c, (s.next+1)%candidatesMax
	}
	s.byKey.Set(c.key, c)
	return c
}

func (s *candidates) remove(c *candidate) {
	if current, _ := s.byKey.Get(c.key); current == c {
		s.byKey.Delete(c.key)
	}
}

// around returns the two neighbors of key, or nil for a missing one. The one with the longer common prefix is first.
func (s *candidates) around(key []byte) [2]*candidate {
	var below, above *candidate
	pivot := shortened(key)
	s.byKey.Descend(pivot, func(_ string, c *candidate) bool {
		below = c
		return false
	})
	s.byKey.Ascend(pivot, func(_ string, c *candidate) bool {
		if c != below {
			above = c
		}
		return above == nil
	})
	if above.shares(pivot) > below.shares(pivot) {
		return [2]*candidate{above, below}
	}
	return [2]*candidate{below, above}
}

// shares returns the length of the prefix that the candidate's key has in common with key, or -1 if c is nil.
func (c *candidate) shares(key string) int {
	if c == nil {
		return -1
	}
	n := 0
	for n < min(len(key), len(c.key)) && key[n] == c.key[n] {
		n++
	}
	return n
}
