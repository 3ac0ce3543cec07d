package testutil

import (
	"math/rand/v2"
	"testing"
)

// This file generates input for the code that compresses values.

// Size returns a number from 1 to 1<<bitsMax, in which each order of magnitude is equally likely.
func Size(rng *rand.Rand, bitsMax int) int { return 1 + rng.IntN(1<<rng.IntN(bitsMax+1)) }

// Extend appends size bytes to data. They are a mix of random bytes and of copies of earlier ones,
// with lengths and offsets of all magnitudes.
func Extend(rng *rand.Rand, data []byte, size int) []byte {
	const bitsMax = 20
	literalBits, copyBits, offset := rng.IntN(bitsMax), rng.IntN(bitsMax), 1
	for end := len(data) + size; len(data) < end; {
		data = appendRandom(rng, data, min(Size(rng, literalBits)-min(len(data), 1), end-len(data)))
		if rng.IntN(3) > 0 {
			offset = min(Size(rng, bitsMax), len(data))
		}
		for range min(Size(rng, copyBits), end-len(data)) {
			data = append(data, data[len(data)-offset])
		}
	}
	return data
}

func appendRandom(rng *rand.Rand, data []byte, size int) []byte {
	for range size {
		data = append(data, byte(rng.Uint32()))
	}
	return data
}

// Records returns size bytes of records of recordBytes each, which must be positive. A record
// starts with prefix, continues with random bytes, and ends with a newline. A short prefix gives a
// compressor matches that cost more than they save.
func Records(rng *rand.Rand, prefix []byte, recordBytes, size int) []byte {
	prefix = prefix[:min(len(prefix), recordBytes-1)]
	var data []byte
	for len(data) < size {
		data = append(appendRandom(rng, append(data, prefix...), recordBytes-len(prefix)-1), '\n')
	}
	return data[:size]
}

// RecordValues returns values for neighboring keys: random bytes of the length of one record, size
// bytes of Records, those records with an edit, and their first one repeated.
func RecordValues(rng *rand.Rand, prefix []byte, recordBytes, size int) [][]byte {
	first, records := appendRandom(rng, nil, recordBytes), Records(rng, prefix, recordBytes, size)
	cut := rng.IntN(size + 1)
	edited := append(Extend(rng, records[:cut:cut], Size(rng, 10)), records[cut:]...)
	repeated := make([]byte, size)
	for i := range repeated {
		repeated[i] = records[i%recordBytes]
	}
	return [][]byte{first, records, edited, repeated}
}

// RandomRecordValues returns RecordValues with random lengths. The values have up to 256 KiB,
// which is several times the size of a block or dictionary in any of the formats.
func RandomRecordValues(rng *rand.Rand) [][]byte {
	recordBytes := Size(rng, 17)
	if rng.IntN(2) == 0 { // the lengths of lines of text, each equally often
		recordBytes = 1 + rng.IntN(1024)
	}
	prefix := appendRandom(rng, nil, rng.IntN(1+Size(rng, 6)))
	size := 1 + rng.IntN(1<<(12+rng.IntN(7)))
	if rng.IntN(2) == 0 { // the value ends soon after a prefix
		size += Size(rng, 6) - size%recordBytes
	}
	return RecordValues(rng, prefix, recordBytes, size)
}

// FuzzRecordValues fuzzes check with RecordValues, whose prefix and lengths the fuzzer chooses.
func FuzzRecordValues(f *testing.F, check func(t *testing.T, values [][]byte)) {
	f.Add(uint64(1), []byte("id="), uint32(353), uint32(150*354+20))
	f.Add(uint64(2), []byte("a longer start of each record"), uint32(40), uint32(200_000))
	f.Fuzz(func(t *testing.T, seed uint64, prefix []byte, recordBytes, size uint32) {
		check(t, RecordValues(rand.New(rand.NewPCG(seed, 0)), prefix, 1+int(recordBytes%(1<<17)), int(size%(1<<19))))
	})
}
