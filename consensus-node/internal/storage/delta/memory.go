package delta

import "github.com/klauspost/compress/s2"

// candidateBytes is the memory of a candidate without its key, but with its entries in the tree and the ring.
const candidateBytes = 112

// dictionaryBytes returns the memory of the dictionary of a value.
func dictionaryBytes(valueBytes int) int {
	return min(valueBytes, s2.MaxDictSize)
}

// MemoryBytes estimates the memory that the Encoder keeps between rows. It assumes that the cached
// dictionaries are those of average candidates.
func (e *Encoder) MemoryBytes() int64 {
	count := len(e.candidates.ring)
	cached := e.candidates.dictionaryBytes / max(count, 1) * min(count, dictionaries)
	buffers := cap(e.block) + cap(e.other) + cap(e.row) + cap(e.back) + e.blocks.MemoryBytes()
	return int64(count*candidateBytes + e.candidates.keyBytes + cached + buffers)
}
