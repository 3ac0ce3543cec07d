package compression

import (
	"math/bits"
	"slices"
)

// This file writes Zstandard without compressing, for data on which the library's encoder has failed.
// Every decoder reads the result, so the fallback needs no format of its own.

// storedBlockBytes is the size of an uncompressed block, for which Bound leaves room.
const storedBlockBytes = 32 << 10

// AppendStoredFrame appends a complete Zstandard frame that holds data uncompressed.
func AppendStoredFrame(dst, data []byte) []byte {
	return append(appendStoredBlocks(appendFrameHeader(dst), data), 1, 0, 0) // an empty block with the flag "last"
}

// appendFrameHeader appends the header of a frame that has no size, dictionary or checksum.
func appendFrameHeader(dst []byte) []byte {
	const magic, noFlags, windowBitsMin = "\x28\xb5\x2f\xfd", 0, 10
	exponent := bits.TrailingZeros(windowBytes) - windowBitsMin
	return append(append(dst, magic...), noFlags, byte(exponent<<3))
}

// appendStoredBlocks appends data as raw blocks, none of which ends the frame.
func appendStoredBlocks(dst, data []byte) []byte {
	for block := range slices.Chunk(data, storedBlockBytes) {
		header := len(block) << 3 // the three low bits are the flag "last" and the type, which is 0 for raw
		dst = append(append(dst, byte(header), byte(header>>8), byte(header>>16)), block...)
	}
	return dst
}
