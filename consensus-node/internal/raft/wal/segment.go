package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

const (
	segmentSuffix = ".log"
	spareSuffix   = ".spare"
	tempSuffix    = ".tmp"
	lockName      = "LOCK"
)

func segmentName(seq uint64) string { return fmt.Sprintf("%016x%s", seq, segmentSuffix) }

// parseSegmentName is the inverse of segmentName and accepts only its exact output.
func parseSegmentName(name string) (seq uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok {
		return 0, false
	}
	seq, err := strconv.ParseUint(digits, 16, 64)
	return seq, err == nil && seq > 0 && segmentName(seq) == name
}

// listSegments returns the sequence numbers of the segments in dir, ascending, and all other names.
func listSegments(fsys vfs.FS, dir string) (seqs []uint64, others []string, err error) {
	names, err := fsys.List(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if seq, ok := parseSegmentName(name); ok {
			seqs = append(seqs, seq)
		} else {
			others = append(others, name)
		}
	}
	slices.Sort(seqs)
	return seqs, others, nil
}

// readChunk is how much of a file is read at a time.
const readChunk = 256 << 10

// readFile reads the first limit bytes of a file into buf, or into a new buffer if buf is too small, and
// returns how many of them exist. Most of a new segment is preallocated zeros, so data may end before
// size: the bytes that it lacks are zero.
func readFile(fsys vfs.FS, name string, buf []byte, limit int64) (data []byte, size int64, err error) {
	f, err := fsys.OpenReadOnly(name)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if size, err = f.Size(); err != nil {
		return nil, 0, err
	}
	size = min(size, limit)
	read := func(part []byte, off int64) error {
		if n, err := f.ReadAt(part, off); err != nil && (!errors.Is(err, io.EOF) || n < len(part)) {
			return fmt.Errorf("read %s: %w", name, err)
		}
		return nil
	}
	chunk, zeros := make([]byte, min(size, readChunk)), make([]byte, min(size, readChunk))
	written := size
	for written > readChunk {
		part := chunk[:min(written-readChunk, readChunk)]
		if err := read(part, written-int64(len(part))); err != nil {
			return nil, 0, err
		}
		if !bytes.Equal(part, zeros[:len(part)]) {
			break
		}
		written -= int64(len(part))
	}
	data = slices.Grow(buf[:0], int(written))[:written]
	return data, size, read(data, 0)
}

// flaw is the offset at which reading a segment stopped, and the reason.
type flaw struct {
	off    int64
	reason string
}

// segment iterates over the groups of one segment.
type segment struct {
	path string
	segmentHeader
	data  []byte // the start of the file; all later bytes are zero
	off   int64  // end of the groups read so far
	chain uint32
	saved int64 // by compression, in the groups read so far
}

// extend makes data reach the offset end, and reports whether the segment is that long.
func (s *segment) extend(end int64) bool {
	if missing := end - int64(len(s.data)); missing > 0 && end <= s.size {
		s.data = append(s.data, make([]byte, missing)...)
	}
	return end <= s.size
}

// next validates the group at s.off and returns its header and records. It does not advance if it
// finds a flaw.
func (s *segment) next() (groupHeader, []byte, *flaw) {
	var h groupHeader
	if !s.extend(s.off + groupHeaderSize) {
		return h, nil, &flaw{s.off, "unexpected end of file"}
	}
	if !h.decode(s.data[s.off:], &s.segmentHeader, s.off) {
		return h, nil, &flaw{s.off, "no intact group header"}
	}
	start := s.off + groupHeaderSize
	if h.chain != s.chain || h.kind != kindData && h.kind != kindSeal || !s.extend(start+h.length) {
		return h, nil, &flaw{s.off, "unexpected group header"}
	}
	records := s.data[start : start+h.length]
	chain := crc32.Update(s.chain, castagnoli, s.data[s.off:start])
	count := uint32(0)
	for pos := 0; pos < len(records); count++ {
		n := recordExtent(records[pos:])
		if n == 0 {
			return h, nil, &flaw{start + int64(pos), "a record is longer than its group"}
		}
		chain = crc32.Update(chain, castagnoli, records[pos+4:pos+n])
		if chain != order.Uint32(records[pos:]) {
			return h, nil, &flaw{start + int64(pos), "the checksum of a record does not match"}
		}
		pos += n
	}
	if count != h.count {
		return h, nil, &flaw{s.off, "the group's record count does not match its header"}
	}
	s.off, s.chain = start+h.length, chain
	return h, records, nil
}

// recordExtent returns the on-disk size of the record at the start of b, or 0 if b is too short.
func recordExtent(b []byte) int {
	if len(b) < recordHeaderSize {
		return 0
	}
	n := align(recordHeaderSize + int64(order.Uint32(b[4:])))
	if n > int64(len(b)) {
		return 0
	}
	return int(n)
}

// claimed returns the highest offset that any intact group header at or after from records as durable. It
// tries every aligned offset, because the bytes before a header may be unreadable.
func (s *segment) claimed(from int64) int64 {
	durable := int64(0)
	var h groupHeader
	written := int64(len(s.data))
	for off := align(from); off < written && s.extend(off+groupHeaderSize); off += alignment {
		if order.Uint32(s.data[off:]) == groupMagic && h.decode(s.data[off:], &s.segmentHeader, off) {
			durable = max(durable, h.durable)
		}
	}
	return durable
}

// path returns the name of a segment's file.
func path(dir string, seq uint64) string { return filepath.Join(dir, segmentName(seq)) }
