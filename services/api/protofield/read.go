package protofield

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field is one field of an encoded message.
type Field struct {
	Number protowire.Number
	Type   protowire.Type
	// Int is the value of a varint or fixed-size field, and 0 for any other.
	Int uint64
	// Bytes is the content of a length-delimited field, and nil for any other. It aliases the message.
	Bytes []byte
	// Start and End are the offsets of the whole field in the message, including its tag.
	Start, End int
}

// Is reports whether the field has the given number and wire type.
func (f *Field) Is(number protowire.Number, kind protowire.Type) bool {
	return f.Number == number && f.Type == kind
}

// All yields the top-level fields of a message in order, without allocating. If a field is malformed, All yields
// the zero Field with an error, and stops. No valid field has the number 0, so a caller that only looks for certain
// fields may ignore the error.
func All(message []byte) iter.Seq2[Field, error] {
	return func(yield func(Field, error) bool) {
		var f Field
		for f.End < len(message) {
			// With a single call of yield, the compiler inlines the caller's loop body here.
			if err := f.next(message); !yield(f, err) || err != nil {
				return
			}
		}
	}
}

// next replaces f with the field that follows it in message, or with the zero Field if it returns an error.
//
// Most tags, and many numbers and lengths, take one byte. next reads those itself, because protowire's functions
// are not inlined.
func (f *Field) next(message []byte) error {
	start := f.End
	*f = Field{}
	number, kind := protowire.DecodeTag(uint64(message[start]))
	tagBytes := 1
	if !startsWithShortVarint(message[start:]) || number < protowire.MinValidNumber {
		if number, kind, tagBytes = protowire.ConsumeTag(message[start:]); tagBytes < 0 {
			return protowire.ParseError(tagBytes)
		}
	}
	var valueBytes int
	switch value := message[start+tagBytes:]; kind {
	case protowire.VarintType:
		if startsWithShortVarint(value) {
			f.Int, valueBytes = uint64(value[0]), 1
		} else {
			f.Int, valueBytes = protowire.ConsumeVarint(value)
		}
	case protowire.BytesType:
		if startsWithShortVarint(value) && int(value[0]) < len(value) {
			valueBytes = 1 + int(value[0])
			f.Bytes = value[1:valueBytes]
		} else {
			f.Bytes, valueBytes = protowire.ConsumeBytes(value)
		}
	case protowire.Fixed64Type:
		f.Int, valueBytes = protowire.ConsumeFixed64(value)
	case protowire.Fixed32Type:
		var fixed uint32
		fixed, valueBytes = protowire.ConsumeFixed32(value)
		f.Int = uint64(fixed)
	default:
		valueBytes = protowire.ConsumeFieldValue(number, kind, value)
	}
	if valueBytes < 0 {
		return protowire.ParseError(valueBytes)
	}
	f.Number, f.Type, f.Start, f.End = number, kind, start, start+tagBytes+valueBytes
	return nil
}

// startsWithShortVarint reports whether b starts with a varint of one byte.
func startsWithShortVarint(b []byte) bool { return len(b) > 0 && b[0] < 0x80 }

// Find returns the first field with the given number and wire type, and reads nothing after it. It returns the zero
// Field if there is none, or if an earlier field is malformed.
func Find(message []byte, number protowire.Number, kind protowire.Type) Field {
	for f := range All(message) { //nolint:errcheck // a malformed field ends the loop
		if f.Is(number, kind) {
			return f
		}
	}
	return Field{}
}

// FindBytes is like Find, but returns only the content of a length-delimited field, or nil.
func FindBytes(message []byte, number protowire.Number) []byte {
	for f := range All(message) { //nolint:errcheck // a malformed field ends the loop
		if f.Is(number, protowire.BytesType) {
			return f.Bytes
		}
	}
	return nil
}
