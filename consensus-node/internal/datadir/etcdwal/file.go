package etcdwal

import (
	"bytes"
	"cmp"
	"errors"
	"hash/crc32"
	"os"

	"google.golang.org/protobuf/encoding/protowire"
)

// bufferBytes is how much of a file is in memory at a time.
const bufferBytes = 128 << 10

var zeroBuffer [bufferBytes]byte

// file reads ranges of a file through one buffer. etcd preallocates each segment with 64 MB, and a
// corrupt length can cover all of that, so callers load a range only after they have verified it.
type file struct {
	source *os.File
	size   int64
	// buffer has the bytes from offset on.
	buffer []byte
	offset int64
	// err is the first read error. All results after it are meaningless.
	err error
}

// readFile calls read with the file at path. A read error takes precedence over read's result.
func readFile(path string, read func(*file) error) error {
	source, err := os.Open(path)
	if err != nil {
		return err
	}
	defer source.Close()
	info, err := source.Stat()
	if err != nil {
		return err
	}
	f := &file{source: source, size: info.Size(), buffer: make([]byte, 0, bufferBytes)}
	err = read(f)
	return cmp.Or(f.err, err)
}

// inMemory returns a file with the given content.
func inMemory(data []byte) *file { return &file{size: int64(len(data)), buffer: data} }

// span is the range of a file from start up to, but not including, end.
type span struct{ start, end int64 }

func (s span) size() int64 { return s.end - s.start }

// peek returns the start of s: at least atLeast bytes, unless s or the buffer is shorter. The
// result is valid until the next call of a method of f.
func (f *file) peek(s span, atLeast int64) []byte {
	if s.start < f.offset || s.start+min(atLeast, s.size()) > f.offset+int64(len(f.buffer)) {
		f.offset, f.buffer = s.start, f.buffer[:min(bufferBytes, f.size-s.start)]
		f.readAt(f.buffer, s.start)
	}
	rest := f.buffer[s.start-f.offset:]
	return rest[:min(int64(len(rest)), s.size())]
}

func (f *file) readAt(data []byte, offset int64) {
	if _, err := f.source.ReadAt(data, offset); err != nil && f.err == nil {
		f.err = err
	}
}

// load returns the content of s, which is valid until the next call of a method of f.
func (f *file) load(s span) []byte {
	switch {
	case s.size() == 0:
		return nil
	case s.size() <= int64(cap(f.buffer)):
		return f.peek(s, s.size())
	}
	data := make([]byte, s.size())
	f.readAt(data, s.start)
	return data
}

// zeros reports whether all bytes of s are 0.
func (f *file) zeros(s span) bool {
	for s.size() > 0 {
		part := f.peek(s, 1)
		if !bytes.Equal(part, zeroBuffer[:len(part)]) {
			return false
		}
		s.start += int64(len(part))
	}
	return true
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum continues the CRC-32C sum over s.
func (f *file) checksum(sum uint32, s span) uint32 {
	for s.size() > 0 {
		part := f.peek(s, 1)
		sum = crc32.Update(sum, castagnoli, part)
		s.start += int64(len(part))
	}
	return sum
}

// fieldsMax is the highest field number in the messages that fields parses.
const fieldsMax = 3

// field is the value of a protobuf field: a number, or the place of its bytes.
type field struct {
	number uint64
	bytes  span
}

var errField = errors.New("it has a malformed field")

// fields returns the fields of the protobuf message in s by number, up to fieldsMax.
func (f *file) fields(s span) (values [fieldsMax + 1]field, _ error) {
	for s.size() > 0 {
		number, value, end := f.field(s)
		if number == 0 {
			return values, errField
		}
		if number <= fieldsMax {
			values[number] = value
		}
		s.start = end
	}
	return values, nil
}

// field parses the field at the start of s, and returns its end. The number is 0 if the field is malformed.
func (f *file) field(s span) (_ protowire.Number, _ field, end int64) {
	const headerBytesMax = 20 // two varints
	header := f.peek(s, headerBytesMax)
	number, kind, tagBytes := protowire.ConsumeTag(header)
	if tagBytes < 0 {
		return 0, field{}, s.start
	}
	value, valueBytes := protowire.ConsumeVarint(header[tagBytes:])
	end = s.start + int64(tagBytes+valueBytes)
	switch {
	case valueBytes > 0 && kind == protowire.VarintType:
		return number, field{number: value}, end
	case valueBytes > 0 && kind == protowire.BytesType && value <= uint64(s.end-end):
		return number, field{bytes: span{end, end + int64(value)}}, end + int64(value)
	}
	return 0, field{}, s.start // etcd's records have no other wire types
}
