package wal

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"time"
)

// DefaultSegmentBytes is the default size of a segment.
const DefaultSegmentBytes = 64 << 20

// Options configures a Log. The zero value selects the defaults.
type Options struct {
	// SegmentBytes is the size of new segments, at least MinSegmentBytes; 0 means
	// DefaultSegmentBytes. It may change between restarts. An oversized group gets a segment large
	// enough to hold it, and segments are smaller on a small or nearly full volume.
	SegmentBytes int64
	// Spares is the number of released segments to keep for reuse. Their blocks are already
	// allocated, so appends are faster and cannot run out of space. 0 means 1; negative means none.
	Spares int
	// Salt returns a new unpredictable number on each call; nil means crypto/rand. Tests supply a
	// seeded source.
	Salt func() uint64
	// ObserveSync, if set, is called with the duration of each group sync, under the Log's lock.
	ObserveSync func(time.Duration)
	// ObserveWrite, if set, is called with the size and duration of each group write, under the
	// Log's lock.
	ObserveWrite func(bytes int, took time.Duration)
	// Confidential, if set, suspends compression while it returns true, because the size of a compressed group says how
	// much it resembles the earlier ones. It is called under the Log's lock.
	Confidential func() bool
}

func (o Options) withDefaults() Options {
	o.SegmentBytes = cmp.Or(o.SegmentBytes, DefaultSegmentBytes)
	o.SegmentBytes = align(max(o.SegmentBytes, MinSegmentBytes))
	o.Spares = cmp.Or(o.Spares, 1)
	if o.Confidential == nil {
		o.Confidential = func() bool { return false }
	}
	if o.Salt == nil {
		o.Salt = randomSalt
	}
	return o
}

func randomSalt() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // crashes the program rather than return an error
	return binary.LittleEndian.Uint64(b[:])
}
