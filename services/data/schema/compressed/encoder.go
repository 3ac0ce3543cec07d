package compressed

import (
	"encoding/binary"
	"math/bits"

	"github.com/klauspost/compress/s2"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed/internal/lz"
)

const (
	// baseStride is the distance between the positions of a base that are indexed.
	baseStride = 5
	// tableBitsMax limits the index to 64 KiB.
	tableBitsMax = 14
	// partBytes is how much of a value is encoded at a time. S2 lets only the first part refer to the
	// dictionary, and no element of a part needs more than two bytes for its length.
	partBytes = s2.MaxDictSrcOffset
)

// Encoder encodes values as S2 blocks that have a base as their dictionary. The zero value is ready
// to use. It is not safe for concurrent use.
//
// Do not replace it with s2.Dict.Encode, which writes past its buffer if short matches make a block
// larger than its value. That also builds an index for each base, although most serve only a few values.
type Encoder struct {
	finder lz.Finder
	joined []byte // the dictionary, followed by the value
}

// Block returns the block for Append that encodes value with the dictionary of base, which it gets
// from bases. The block can be larger than the value, and reuses the memory of buffer. Block returns an
// error if the base is damaged or missing.
//
// The result depends only on the value and the base, so its size reveals nothing about earlier values.
func (e *Encoder) Block(buffer, value []byte, base Revision, bases *Decoder) ([]byte, error) {
	d, err := bases.dictionary(base)
	if err != nil {
		return nil, err
	}
	valueStart := len(d.value)
	e.joined = append(append(e.joined[:0], d.value...), value...)
	e.finder.Reset(min(bits.Len(uint(len(e.joined)/baseStride)), tableBitsMax))
	e.finder.Index(e.joined, 0, valueStart, baseStride)
	// A decoder begins with the offset at which the value lines up with the dictionary.
	block := blockWriter{out: binary.AppendUvarint(buffer[:0], uint64(len(value))), offset: valueStart}
	for start, floor := valueStart, 0; start < len(e.joined); start, floor = start+partBytes, valueStart {
		data, offset := e.joined[:min(start+partBytes, len(e.joined))], block.offset
		if offset > start-floor { // the last copy came from the dictionary, which is now out of reach
			offset = 0
		}
		block.addMatches(data[valueStart:], start-valueStart, e.finder.Find(data, floor, start, offset))
	}
	return block.out, nil
}

// MemoryBytes returns the memory that the Encoder keeps between values. It grows with the largest one.
func (e *Encoder) MemoryBytes() int { return cap(e.joined) + e.finder.MemoryBytes() }

// The two lowest bits of an element of an S2 block give its kind. The copies differ in the size of their offset.
const (
	tagLiteral = 0b00
	tagCopy1   = 0b01
	tagCopy2   = 0b10
	tagCopy4   = 0b11
)

// blockWriter appends the elements of an S2 block, none of which may be longer than 65,535 bytes.
type blockWriter struct {
	out    []byte
	offset int // of the last copy
}

// addMatches appends value[at:], whose matches are given.
func (w *blockWriter) addMatches(value []byte, at int, matches []lz.Match) {
	for _, m := range matches {
		literals, length, offset := int(m.Literals), int(m.Length), int(m.Offset)
		// A copy must not cross the end of the dictionary, so such a match becomes two.
		if inBase := offset - at - literals; inBase > 0 && inBase < length {
			w.add(value[at:], literals, inBase, offset)
			at, literals, length = at+literals+inBase, 0, length-inBase
		}
		w.add(value[at:], literals, length, offset)
		at += literals + length
	}
	w.literal(value[at:])
}

// add appends the first bytes of rest as literals, and then a copy of the given length.
func (w *blockWriter) add(rest []byte, literals, length, offset int) {
	if length < lz.LengthMin {
		w.literal(rest[:literals+length])
		return
	}
	w.literal(rest[:literals])
	if offset == w.offset {
		w.repeat(length)
		return
	}
	const copy1LengthMax, copy1OffsetMax, copyLengthMax = 11, 1<<11 - 1, 64
	first := length
	if length > copyLengthMax {
		first = lz.LengthMin
	}
	switch w.offset = offset; {
	case first <= copy1LengthMax && offset <= copy1OffsetMax:
		w.out = append(w.out, byte(offset>>8<<5|(first-4)<<2|tagCopy1), byte(offset))
	case offset < 1<<16:
		w.out = binary.LittleEndian.AppendUint16(append(w.out, byte((first-1)<<2|tagCopy2)), uint16(offset))
	default:
		w.out = binary.LittleEndian.AppendUint32(append(w.out, byte((first-1)<<2|tagCopy4)), uint32(offset))
	}
	if first < length {
		w.repeat(length - first)
	}
}

// repeat appends a copy with the offset of the last one. It is a tagCopy1 with the offset 0, in which
// the lengths 5 and 6 mean that the real one follows in one or two bytes.
func (w *blockWriter) repeat(length int) {
	switch n := length - 4; {
	case n <= 4:
		w.out = append(w.out, byte(n<<2|tagCopy1), 0)
	case n < 4+1<<8:
		w.out = append(w.out, 5<<2|tagCopy1, 0, byte(n-4))
	default:
		w.out = binary.LittleEndian.AppendUint16(append(w.out, 6<<2|tagCopy1, 0), uint16(n-1<<8))
	}
}

// literal appends data as it is. The lengths 60 and 61 mean that the real one follows in one or two bytes.
func (w *blockWriter) literal(data []byte) {
	switch n := len(data) - 1; {
	case n < 0:
		return
	case n < 60:
		w.out = append(w.out, byte(n<<2|tagLiteral))
	case n < 1<<8:
		w.out = append(w.out, 60<<2|tagLiteral, byte(n))
	default:
		w.out = binary.LittleEndian.AppendUint16(append(w.out, 61<<2|tagLiteral), uint16(n))
	}
	w.out = append(w.out, data...)
}
