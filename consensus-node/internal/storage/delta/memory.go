package delta

import "github.com/klauspost/compress/s2"

const (
	// candidateBytes is the memory of a candidate without its key, but with its entries in the tree and the ring.
	candidateBytes = 112
	// indexBytes is the memory of the index that S2 adds to a dictionary when it first encodes with it.
	indexBytes = 32 << 10
)

// dictionaryBytes returns the memory of the dictionary of a value.
func dictionaryBytes(valueBytes int) int {
	return min(valueBytes, s2.MaxDictSize) + indexBytes
}

// MemoryBytes estimates the memory that the Encoder keeps between rows. It assumes that the cached
// dictionaries are those of average candidates.
func (e *Encoder) MemoryBytes() int64 {
	count := len(e.candidates.ring)
	cached := e.candidates.dictionaryBytes / max(count, 1) * min(count, dictionaries)
	buffers := cap(e.block) + cap(e.other) + cap(e.row) + cap(e.back)
	return int64(count*candidateBytes + e.candidates.keyBytes + cached + buffers)
}
