package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

const (
	// A segment has versionCompressed only if it may have compressed records, so that earlier releases read the others.
	versionPlain      = 1
	versionCompressed = 2

	headerSize       = 128
	groupHeaderSize  = 48
	recordHeaderSize = 9
	sealSize         = groupHeaderSize
	alignment        = 8

	groupMagic = 0x67465748 // "HWFg"

	// MinSegmentBytes is the minimum size of a segment.
	MinSegmentBytes = 1 << 10
	// maxSegmentBytes limits the size in a header, and thus the allocation a crafted one can cause.
	maxSegmentBytes = 1 << 33
	// maxGroupBytes ensures that lengths fit in their four-byte fields.
	maxGroupBytes = 1 << 31
)

var (
	segmentMagic = [8]byte{'H', 'F', 'R', 'L', 'O', 'G', '\r', '\n'}
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
	order        = binary.LittleEndian
)

// ErrVersion means that the log has an unsupported format version, most likely from a newer build.
var ErrVersion = errors.New("unsupported raft log format version")

// Metadata identifies the log's owner. Every segment header contains it, and a segment that
// disagrees with the first is treated as corrupt.
type Metadata struct {
	ClusterID uint64
	NodeID    uint64
	// Incarnation distinguishes logs of the same node. It changes each time a log is created.
	Incarnation uint64
}

// segmentHeader starts a segment. It is made durable before the segment gets its final name.
type segmentHeader struct {
	version    uint32
	md         Metadata
	seq        uint64
	salt       uint64
	size       int64  // file size
	openingEnd int64  // end offset of the opening group
	prevEnd    int64  // end offset of the previous segment's groups; 0 in the first segment
	prevChain  uint32 // the previous segment's running checksum at prevEnd
}

// encode writes headerSize bytes to b and returns the initial value of the segment's running
// checksum.
func (h *segmentHeader) encode(b []byte) uint32 {
	clear(b[:headerSize])
	copy(b, segmentMagic[:])
	order.PutUint32(b[8:], h.version)
	order.PutUint32(b[12:], headerSize)
	order.PutUint64(b[16:], h.md.ClusterID)
	order.PutUint64(b[24:], h.md.NodeID)
	order.PutUint64(b[32:], h.md.Incarnation)
	order.PutUint64(b[40:], h.seq)
	order.PutUint64(b[48:], h.salt)
	order.PutUint64(b[56:], uint64(h.size))
	order.PutUint64(b[64:], uint64(h.openingEnd))
	order.PutUint64(b[72:], uint64(h.prevEnd))
	order.PutUint32(b[80:], h.prevChain)
	sum := crc32.Checksum(b[:headerSize-4], castagnoli)
	order.PutUint32(b[headerSize-4:], sum)
	return sum
}

// decode parses and validates a header. It verifies the checksum before trusting any field, except
// that it returns ErrVersion if a different format version explains a checksum mismatch.
func (h *segmentHeader) decode(b []byte) (chain uint32, err error) {
	if len(b) < headerSize {
		return 0, fmt.Errorf("the file has only %d bytes", len(b))
	}
	if [8]byte(b) != segmentMagic {
		return 0, errors.New("the file is not a raft log segment")
	}
	chain = crc32.Checksum(b[:headerSize-4], castagnoli)
	h.version = order.Uint32(b[8:])
	known, intact := h.version == versionPlain || h.version == versionCompressed, chain == order.Uint32(b[headerSize-4:])
	if !known && (intact || !intactAs(b, versionPlain) && !intactAs(b, versionCompressed)) {
		return 0, fmt.Errorf("%w: found %d, expected at most %d", ErrVersion, h.version, versionCompressed)
	}
	if !intact {
		return 0, errors.New("segment header checksum mismatch")
	}
	h.md = Metadata{ClusterID: order.Uint64(b[16:]), NodeID: order.Uint64(b[24:]), Incarnation: order.Uint64(b[32:])}
	h.seq, h.salt = order.Uint64(b[40:]), order.Uint64(b[48:])
	h.size, h.openingEnd = int64(order.Uint64(b[56:])), int64(order.Uint64(b[64:]))
	h.prevEnd, h.prevChain = int64(order.Uint64(b[72:])), order.Uint32(b[80:])
	if h.size < MinSegmentBytes || h.size > maxSegmentBytes || h.openingEnd < headerSize || h.openingEnd > h.size-sealSize {
		return 0, errors.New("the segment header has invalid sizes")
	}
	return chain, nil
}

// intactAs reports whether the header's checksum would match if its version were v, which means
// that the version field itself is corrupt.
func intactAs(b []byte, v uint32) bool {
	fixed := [headerSize]byte(b)
	order.PutUint32(fixed[8:], v)
	return crc32.Checksum(fixed[:headerSize-4], castagnoli) == order.Uint32(fixed[headerSize-4:])
}

// groupKind distinguishes data groups from seals, the empty groups that end full segments.
type groupKind uint32

const (
	kindData groupKind = 1
	kindSeal groupKind = 2
)

// groupHeader starts a group, the records of one write. It has its own checksum, so its durability claim (the
// durable field) can be trusted even if the preceding bytes are unreadable.
type groupHeader struct {
	kind    groupKind
	seq     uint64
	off     int64
	durable int64 // everything before this offset of the segment was durable when the group was written
	length  int64 // total length of the records
	chain   uint32
	count   uint32
}

func (h *groupHeader) encode(b []byte, salt uint64) {
	order.PutUint32(b, groupMagic)
	order.PutUint32(b[4:], uint32(h.kind))
	order.PutUint64(b[8:], h.seq)
	order.PutUint64(b[16:], uint64(h.off))
	order.PutUint64(b[24:], uint64(h.durable))
	order.PutUint32(b[32:], uint32(h.length))
	order.PutUint32(b[36:], h.chain)
	order.PutUint32(b[40:], h.count)
	order.PutUint32(b[44:], headerChecksum(b, salt))
}

// decode reports whether b starts with an intact header that was written at offset off of seg.
func (h *groupHeader) decode(b []byte, seg *segmentHeader, off int64) bool {
	if len(b) < groupHeaderSize || order.Uint32(b) != groupMagic || order.Uint32(b[44:]) != headerChecksum(b, seg.salt) {
		return false
	}
	*h = groupHeader{
		kind: groupKind(order.Uint32(b[4:])), seq: order.Uint64(b[8:]),
		off: int64(order.Uint64(b[16:])), durable: int64(order.Uint64(b[24:])),
		length: int64(order.Uint32(b[32:])), chain: order.Uint32(b[36:]), count: order.Uint32(b[40:]),
	}
	return h.seq == seg.seq && h.off == off && h.durable >= 0 && h.durable <= off
}

// headerChecksum returns a group header's CRC32C, seeded with the salt so that clients cannot forge
// a header inside a value.
func headerChecksum(b []byte, salt uint64) uint32 {
	return crc32.Update(uint32(salt)^uint32(salt>>32), castagnoli, b[:groupHeaderSize-4])
}

func align(n int64) int64 { return (n + alignment - 1) &^ (alignment - 1) }
