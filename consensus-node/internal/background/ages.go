package background

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"
)

// samplesPerRetention limits the samples of Ages. A revision may be kept longer by that fraction of the retention.
const samplesPerRetention = 1000

// Ages holds lower limits for the ages of a member's revisions, for periodic compaction.
//
// It uses no wall clock. After a restart, a clock that has moved forward looks just like a long outage, and a single
// member has no other clock to compare it with. So a revision ages only while this member runs and has applied it,
// by the member's monotonic clock. The ages are stored and continue after a restart. Losing them, or the time since
// they were stored, only delays a compaction.
//
// It is pure: each method takes a reading of the monotonic clock.
type Ages struct {
	// Retention is the greatest age that the caller asks for.
	Retention time.Duration

	generation uint64
	samples    []sample // ascending in both fields
}

// sample says that the member had applied a revision at a time.
type sample struct {
	at       time.Duration
	revision int64
}

// Observe records the member's generation, newest revision and compact revision.
func (a *Ages) Observe(now time.Duration, generation uint64, head, compacted int64) {
	if generation != a.generation { // a new generation may use the same numbers for other revisions
		a.generation, a.samples = generation, nil
	}
	compacted = max(compacted, 1) // nothing precedes revision 1
	expired := a.Reached(now, a.Retention)
	a.samples = slices.DeleteFunc(a.samples, func(s sample) bool {
		return s.revision <= compacted || s.revision < expired || s.revision > head
	})
	if head <= compacted {
		return
	}
	if len(a.samples) > 0 {
		last := a.samples[len(a.samples)-1]
		if head == last.revision || now-last.at < a.Retention/samplesPerRetention {
			return
		}
	}
	a.samples = append(a.samples, sample{at: now, revision: head})
}

// Reached returns a revision that the member had certainly applied that long ago, or 0 if it knows none.
func (a *Ages) Reached(now, ago time.Duration) int64 {
	for _, s := range slices.Backward(a.samples) {
		if now-s.at >= ago {
			return s.revision
		}
	}
	return 0
}

// Empty reports whether no revision is waiting for a compaction.
func (a *Ages) Empty() bool { return len(a.samples) == 0 }

// The sizes of the parts of the stored form, in bytes.
const (
	generationBytes = 8
	sampleBytes     = 16
	checksumBytes   = 4
)

// Encode returns the stored form: the generation, the revision and age of each sample, and a checksum.
func (a *Ages) Encode(now time.Duration) []byte {
	data := binary.BigEndian.AppendUint64(nil, a.generation)
	for _, s := range a.samples {
		data = binary.BigEndian.AppendUint64(data, uint64(s.revision))
		data = binary.BigEndian.AppendUint64(data, uint64(now-s.at))
	}
	return binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
}

// Decode continues from a result of Encode, as if no time had passed since. It ignores data that is damaged.
func (a *Ages) Decode(now time.Duration, data []byte) {
	end := len(data) - checksumBytes
	if end < generationBytes || (end-generationBytes)%sampleBytes != 0 {
		return
	}
	if crc32.ChecksumIEEE(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return
	}
	a.generation, a.samples = binary.BigEndian.Uint64(data), nil
	for stored := range slices.Chunk(data[generationBytes:end], sampleBytes) {
		revision, age := binary.BigEndian.Uint64(stored), binary.BigEndian.Uint64(stored[sampleBytes/2:])
		a.samples = append(a.samples, sample{at: now - time.Duration(age), revision: int64(revision)})
	}
}
