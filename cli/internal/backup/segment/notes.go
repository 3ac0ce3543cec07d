package segment

import (
	"encoding/binary"
	"time"
)

// Notes are optional fields that precede the compressed body, in a skippable Zstandard frame. A release
// that does not know a note, or notes at all, reads the segment without it.
const (
	notesMagic       = 0x184d2a50
	notesHeaderBytes = 8
)

// Kinds of note. Each note is its kind and a string.
const (
	noteGeneration = iota + 1
	noteTakeoverTimeout
	noteEarliest
	noteCompactRevision
	noteCompresses
	noteCopyOf
)

func (w *writer) note(kind int64, numbers ...int64) {
	var value writer
	value.numbers(numbers...)
	w.numbers(kind)
	w.bytes(value)
}

// encodeNotes returns the frame, or nil if the segment has no notes.
func (s *Segment) encodeNotes() []byte {
	var w writer
	if s.Generation != nil {
		w.note(noteGeneration, int64(*s.Generation))
	}
	if s.TakeoverTimeout != 0 {
		w.note(noteTakeoverTimeout, int64(s.TakeoverTimeout))
	}
	if s.CompactRevision != 0 {
		w.note(noteCompactRevision, s.CompactRevision)
	}
	if s.Compresses {
		w.note(noteCompresses)
	}
	if s.CopyOf.ClusterID != 0 {
		w.note(noteCopyOf, int64(s.CopyOf.ClusterID), int64(s.CopyOf.Generation))
	}
	for i, r := range s.Records {
		if !r.Earliest.IsZero() {
			w.note(noteEarliest, int64(i), r.Earliest.UnixNano())
		}
	}
	if w == nil {
		return nil
	}
	frame := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, notesMagic), uint32(len(w)))
	return append(frame, w...)
}

// parseNotes adds the notes at the start of a payload, if it has any, to the parsed segment.
func (s *Segment) parseNotes(payload []byte) error {
	if len(payload) < notesHeaderBytes || binary.LittleEndian.Uint32(payload) != notesMagic {
		return nil
	}
	size, rest := binary.LittleEndian.Uint32(payload[4:]), payload[notesHeaderBytes:]
	r := &reader{rest: rest[:min(int64(size), int64(len(rest)))]}
	for len(r.rest) > 0 {
		kind := r.number()
		value := &reader{rest: r.bytes()}
		switch kind {
		case noteGeneration:
			s.Generation = new(uint64(value.number()))
		case noteTakeoverTimeout:
			s.TakeoverTimeout = time.Duration(value.number())
		case noteCompactRevision:
			s.CompactRevision = value.number()
		case noteCompresses:
			s.Compresses = true
		case noteCopyOf:
			s.CopyOf.ClusterID = uint64(value.number())
			s.CopyOf.Generation = uint64(value.number())
		case noteEarliest:
			if i := value.number(); i >= 0 && i < int64(len(s.Records)) {
				s.Records[i].Earliest = time.Unix(0, value.number())
			} else {
				value.fail()
			}
		}
		if r.failed || value.failed {
			return damaged("its notes are malformed")
		}
	}
	if s.State != nil {
		s.State.Generation = s.Generation
	}
	return nil
}
