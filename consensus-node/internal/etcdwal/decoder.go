package etcdwal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"google.golang.org/protobuf/encoding/protowire"
)

// Record types.
const (
	recordMetadata = iota + 1
	recordEntry
	recordHardState
	recordChecksum // starts a segment with the checksum of the previous ones
	recordSnapshot
)

const (
	// lengthBytes is the size of a frame's length, and the alignment of frames.
	lengthBytes = 8
	// lengthMask removes the length's top byte, which describes the padding.
	lengthMask = 1<<56 - 1
	// sectorBytes is the unit in which an interrupted write reaches the file.
	sectorBytes = 512
)

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errChecksum = errors.New("checksum mismatch")
)

type record struct {
	kind    uint64
	payload []byte
}

// decoder splits consecutive segments into records and verifies their checksums.
type decoder struct {
	visit func(record) error
	sum   uint32
}

// segment visits the records of one segment. Only the last segment may end in a torn record.
func (d *decoder) segment(data []byte, last bool) error {
	offset := 0
	for len(data)-offset >= lengthBytes {
		length, start := binary.LittleEndian.Uint64(data[offset:])&lengthMask, offset+lengthBytes
		if length == 0 {
			break
		}
		if length > uint64(len(data)-start) {
			return fmt.Errorf("the record at offset %d extends past the end of the file", offset)
		}
		end := start + int(length)
		r, err := d.record(data[start:end])
		if err != nil && last && d.torn(data, start, end) {
			return nil
		}
		if err == nil && (r.kind != recordChecksum || len(r.payload) > 0) {
			err = d.visit(r)
		}
		if err != nil {
			return fmt.Errorf("the record at offset %d: %w", offset, err)
		}
		offset = min(len(data), (end+lengthBytes-1)/lengthBytes*lengthBytes)
	}
	if !zeros(data[offset:]) {
		return fmt.Errorf("data follows the last record at offset %d", offset)
	}
	return nil
}

// torn reports whether the invalid record in data[start:end] is the prefix of an interrupted write: the file
// has only zeros from the record's last sector on. If the bytes hold a shorter, valid record, the length
// field is corrupt instead, and torn reports false.
func (d *decoder) torn(data []byte, start, end int) bool {
	if !zeros(data[max(start, (end-1)/sectorBytes*sectorBytes):]) {
		return false
	}
	size := 0
	for range fieldsMax {
		_, _, n := protowire.ConsumeField(data[start+size : end])
		size += max(n, 0)
	}
	_, err := (&decoder{sum: d.sum}).record(data[start : start+size])
	return err != nil
}

// record parses one record and advances the running checksum if the record is valid.
func (d *decoder) record(data []byte) (record, error) {
	const kindField, sumField, payloadField = 1, 2, 3
	values, err := parseFields(data)
	if err != nil {
		return record{}, err
	}
	r, stored := record{kind: values[kindField].number, payload: values[payloadField].bytes}, uint32(values[sumField].number)
	sum := crc32.Update(d.sum, castagnoli, r.payload)
	if r.kind == recordChecksum && d.sum == 0 { // etcd has purged the earlier segments
		sum = stored
	}
	if sum != stored {
		return record{}, errChecksum
	}
	d.sum = sum
	return r, nil
}

// fieldsMax is the highest field number in a record or a snapshot record.
const fieldsMax = 3

type field struct {
	number uint64
	bytes  []byte
}

// parseFields returns the fields of a protobuf message by number, up to fieldsMax.
func parseFields(data []byte) (values [fieldsMax + 1]field, err error) {
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			return values, protowire.ParseError(size)
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		switch value := data[tagSize:size]; {
		case number > fieldsMax:
		case kind == protowire.VarintType:
			values[number].number, _ = protowire.ConsumeVarint(value)
		case kind == protowire.BytesType:
			values[number].bytes, _ = protowire.ConsumeBytes(value)
		}
		data = data[size:]
	}
	return values, nil
}

func zeros(data []byte) bool {
	for _, b := range data {
		if b != 0 {
			return false
		}
	}
	return true
}
