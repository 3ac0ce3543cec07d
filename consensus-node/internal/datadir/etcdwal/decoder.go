package etcdwal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
)

// Record types.
const (
	recordMetadata = iota + 1
	recordEntry
	recordHardState
	recordChecksum // starts a segment with the checksum of the previous ones
	recordSnapshot
)

// The fields of a record.
const kindField, sumField, payloadField = 1, 2, 3

const (
	// lengthBytes is the size of a frame's length, and the alignment of frames.
	lengthBytes = 8
	// lengthMask removes the length's top byte, which describes the padding.
	lengthMask = 1<<56 - 1
	// sectorBytes is the unit in which an interrupted write reaches the file.
	sectorBytes = 512
)

var (
	errChecksum   = errors.New("checksum mismatch")
	errIncomplete = errors.New("it extends past the end of the file")
	errNoLength   = errors.New("its length is 0, but data follows")
)

type record struct {
	kind uint64
	// payload is valid only during the call that receives the record.
	payload []byte
}

// readRecords calls visit with each record of the WAL in dir. It wraps an error of visit in ErrDamaged.
func readRecords(dir string, visit func(record) error) error {
	names, err := Segments(dir)
	if err != nil {
		return err
	}
	d := decoder{visit: visit}
	for i, name := range names {
		path := filepath.Join(dir, name)
		err := readFile(path, func(f *file) error {
			if err := d.segment(f, i == len(names)-1); err != nil {
				return fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// decoder splits consecutive segments into records and verifies their checksums.
type decoder struct {
	visit func(record) error
	sum   uint32
}

// segment visits the records of one segment. Only the last segment may end in a torn write.
func (d *decoder) segment(f *file, last bool) error {
	for offset := int64(0); !f.zeros(span{offset, f.size}); {
		body, next, err := frame(f, offset)
		var kind uint64
		var payload span
		if err == nil {
			kind, payload, err = d.verify(f, body)
		}
		if err != nil && last && d.torn(f, offset, next) {
			return nil
		}
		if err == nil && (kind != recordChecksum || payload.size() > 0) {
			if data := f.load(payload); f.err == nil {
				err = d.visit(record{kind, data})
			}
		}
		if err = cmp.Or(err, f.err); err != nil {
			return fmt.Errorf("the record at offset %d: %w", offset, err)
		}
		offset = next
	}
	return nil
}

// frame returns the record of the frame at offset, and the offset of the next frame. That is beyond
// the file if the frame is incomplete.
func frame(f *file, offset int64) (body span, next int64, err error) {
	start := offset + lengthBytes
	if start > f.size {
		return span{}, start, errIncomplete
	}
	length := int64(binary.LittleEndian.Uint64(f.load(span{offset, start})) & lengthMask)
	switch {
	case length == 0:
		return span{}, start, errNoLength
	case length > f.size-start:
		return span{}, f.size + 1, errIncomplete
	}
	end := start + length
	return span{start, end}, min(f.size, roundUp(end, lengthBytes)), nil
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }

// torn reports whether the invalid frame from offset to next is part of an interrupted write. As in
// etcd, the file must end within the frame, or the frame's part of some sector must be zeros. Unlike
// etcd, it reports false if the file shows that the frame was once complete, because ignoring the
// rest would then lose acknowledged writes.
func (d *decoder) torn(f *file, offset, next int64) bool {
	start := min(offset+lengthBytes, f.size)
	noLength := f.zeros(span{offset, start})
	missing := noLength || next > f.size
	for at := start; at < next && !missing; at = roundUp(at+1, sectorBytes) {
		missing = f.zeros(span{at, min(next, roundUp(at+1, sectorBytes))})
	}
	// A crash separates a valid record from its length only if a sector ends between them.
	wrongLength := d.recordBeginsAt(f, start) && (!noLength || start%sectorBytes != 0)
	return missing && !wrongLength && !synced(f, start)
}

// recordBeginsAt reports whether the bytes at start are the next record, whatever the frame's length says.
func (d *decoder) recordBeginsAt(f *file, start int64) bool {
	end := start
	for range fieldsMax {
		_, _, end = f.field(span{end, f.size})
	}
	kind, _, err := (&decoder{sum: d.sum}).verify(f, span{start, end})
	return err == nil && kind != 0
}

// synced reports whether the frames from offset on show that etcd synced the file. It does so after
// each write of entries, which ends with the hard state, and before it writes anything else.
func synced(f *file, offset int64) bool {
	var kinds [2]uint64 // of the last two records
	for offset < f.size {
		body, next, err := frame(f, offset)
		values, invalid := f.fields(body)
		kind := values[kindField].number
		switch {
		case err != nil || invalid != nil || kind == 0:
			kinds, offset = [2]uint64{}, offset+lengthBytes
		case kinds == [2]uint64{recordEntry, recordHardState}:
			return true
		default:
			kinds, offset = [2]uint64{kinds[1], kind}, next
		}
	}
	return false
}

// verify parses one record and advances the running checksum if the record is valid.
func (d *decoder) verify(f *file, body span) (kind uint64, payload span, _ error) {
	values, err := f.fields(body)
	if err != nil {
		return 0, span{}, err
	}
	kind, payload = values[kindField].number, values[payloadField].bytes
	sum, stored := f.checksum(d.sum, payload), uint32(values[sumField].number)
	if kind == recordChecksum && d.sum == 0 && payload.size() == 0 { // etcd has purged the earlier segments
		sum = stored
	}
	if sum != stored {
		return 0, span{}, errChecksum
	}
	d.sum = sum
	return kind, payload, nil
}
