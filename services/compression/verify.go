package compression

import (
	"bytes"
	"slices"
)

// verifier decodes an Encoder's frame with the library, as its receiver will. A frame has no checksum, so a
// mistake in a block could otherwise be committed on every member.
type verifier struct {
	decoder Decoder
	plain   []byte
	// failed is set from the first wrong block on, because the decoder then differs from the receiver's.
	failed bool
}

// accepts reports whether the next bytes of the frame, which end with one block, expand to want.
func (v *verifier) accepts(encoded, want []byte) bool {
	if v.failed || v.decoder.feed(encoded) != nil {
		v.failed = true
		return false
	}
	v.plain = slices.Grow(v.plain[:0], len(want)+1)[:len(want)+1] // one more, to notice a block that is too long
	n, err := v.decoder.decoder.Read(v.plain)
	v.failed = err != nil || v.decoder.in.Len() > 0 || !bytes.Equal(v.plain[:n], want)
	return !v.failed
}

// restart makes the verifier expect the start of a frame. It keeps its memory.
func (v *verifier) restart() {
	v.failed = v.decoder.decoder != nil && v.decoder.decoder.Reset(&v.decoder.in) != nil
}
