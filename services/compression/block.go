package compression

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/holdfastdb/holdfast/services/internal/lz"
)

// This file writes Zstandard blocks as RFC 8878 defines them. It uses only the format's predefined code tables and leaves
// literals as they are, so that neither side builds a table for each block.

const (
	blockBytesMax    = 128 << 10
	blockHeaderBytes = 3
	blockRaw         = 0
	blockCompressed  = 2
)

// appendBlock appends the block for data, which has the given matches and at most blockBytesMax bytes.
func appendBlock(out, data []byte, matches []lz.Match) []byte {
	start, kind := len(out)+blockHeaderBytes, blockCompressed
	out = append(out, make([]byte, blockHeaderBytes)...)
	if len(matches) > 0 {
		out = appendSequences(appendLiterals(out, data, matches), matches)
	}
	if len(matches) == 0 || len(out)-start >= len(data) {
		out, kind = append(out[:start], data...), blockRaw
	}
	header := (len(out)-start)<<3 | kind<<1
	out[start-3], out[start-2], out[start-1] = byte(header), byte(header>>8), byte(header>>16)
	return out
}

// appendLiterals appends the section with the bytes of data that no match covers.
func appendLiterals(out, data []byte, matches []lz.Match) []byte {
	size := len(data)
	for _, m := range matches {
		size -= int(m.Length)
	}
	const rawWith20BitSize = 0b1100
	header := size<<4 | rawWith20BitSize
	out = append(out, byte(header), byte(header>>8), byte(header>>16))
	for _, m := range matches {
		out, data = append(out, data[:m.Literals]...), data[m.Literals+m.Length:]
	}
	return append(out, data...)
}

// appendSequences appends the section with the matches, of which there must be at least one.
func appendSequences(out []byte, matches []lz.Match) []byte {
	const shortCount, longCount, predefinedTables = 0x80, 0x7f00, 0
	switch n := len(matches); {
	case n < shortCount:
		out = append(out, byte(n))
	case n < longCount:
		out = append(out, byte(shortCount+n>>8), byte(n))
	default:
		out = binary.LittleEndian.AppendUint16(append(out, 0xff), uint16(n-longCount))
	}
	// The decoder reads the bits from the end, so everything is written in reverse order.
	w := bitWriter{out: append(out, predefinedTables)}
	var literalsState, lengthState, offsetState uint8
	for i, m := range slices.Backward(matches) {
		offset := m.Offset + 3 // 1 to 3 name recent offsets
		if i > 0 && m.Literals > 0 && m.Offset == matches[i-1].Offset {
			offset = 1
		}
		literalsCode, lengthCode, offsetCode := literalsTable.code(m.Literals), lengthTable.code(m.Length-3), uint8(bits.Len32(offset)-1)
		if i == len(matches)-1 {
			literalsState, lengthState = literalsTable.before[literalsCode][0], lengthTable.before[lengthCode][0]
			offsetState = offsetTable.before[offsetCode][0]
		} else {
			offsetState = offsetTable.step(&w, offsetCode, offsetState)
			lengthState = lengthTable.step(&w, lengthCode, lengthState)
			literalsState = literalsTable.step(&w, literalsCode, literalsState)
		}
		w.add(m.Literals-literalsTable.first[literalsCode], literalsTable.extraBits[literalsCode])
		w.flush()
		w.add(m.Length-3-lengthTable.first[lengthCode], lengthTable.extraBits[lengthCode])
		w.add(offset, offsetCode)
		w.flush()
	}
	w.add(uint32(lengthState), lengthTable.stateBits)
	w.add(uint32(offsetState), offsetTable.stateBits)
	w.add(uint32(literalsState), literalsTable.stateBits)
	w.add(1, 8) // the highest bit that is set marks the end
	w.flush()
	return w.out
}

// bitWriter appends bits to out, the lowest first. At most 56 may be added between two calls of flush.
type bitWriter struct {
	out     []byte
	pending uint64
	count   uint8
}

// add adds the lowest count bits of value.
func (w *bitWriter) add(value uint32, count uint8) {
	w.pending |= uint64(value) & (1<<(count&63) - 1) << (w.count & 63)
	w.count += count
}

// flush moves the whole bytes to out.
func (w *bitWriter) flush() {
	w.out = binary.LittleEndian.AppendUint64(w.out, w.pending)[:len(w.out)+int(w.count/8)]
	w.pending, w.count = w.pending>>(w.count&^7&63), w.count%8
}
