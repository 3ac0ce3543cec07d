// Package lztest generates input for tests of compressors.
package lztest

import "math/rand/v2"

// Size returns a number from 1 to 1<<bitsMax, in which each order of magnitude is equally likely.
func Size(rng *rand.Rand, bitsMax int) int { return 1 + rng.IntN(1<<rng.IntN(bitsMax+1)) }

// Extend appends size bytes to data. They are a mix of random bytes and of copies of earlier ones, with lengths and
// offsets of all magnitudes.
func Extend(rng *rand.Rand, data []byte, size int) []byte {
	const bitsMax = 20
	literalBits, copyBits, offset := rng.IntN(bitsMax), rng.IntN(bitsMax), 1
	for end := len(data) + size; len(data) < end; {
		for range min(Size(rng, literalBits)-min(len(data), 1), end-len(data)) {
			data = append(data, byte(rng.Uint32()))
		}
		if rng.IntN(3) > 0 {
			offset = min(Size(rng, bitsMax), len(data))
		}
		for range min(Size(rng, copyBits), end-len(data)) {
			data = append(data, data[len(data)-offset])
		}
	}
	return data
}
