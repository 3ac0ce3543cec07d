package wal

import (
	"fmt"
	"hash/crc32"
	"io"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftentry"
)

// recordType is the first byte of a record's content.
type recordType byte

const (
	recordBase      recordType = 1 // the last index when the segment began, 8 bytes; only in an opening group
	recordEntry     recordType = 2 // raftpb.Entry
	recordHardState recordType = 3 // raftpb.HardState
	recordSnapshot  recordType = 4 // raftpb.SnapshotMetadata: the database covers the log up to it
	recordReset     recordType = 5 // like recordSnapshot, but also discards all earlier entries
	// recordCompressed holds all other records of its group, without checksums; only in a segment of versionCompressed.
	recordCompressed recordType = 6
)

// keepBufferBytes is the largest buffer that is reused for the next group, so that one huge group
// does not pin memory forever.
const keepBufferBytes = 8 << 20

// group builds the bytes of one log write: a header and its records. Add the records first, then call finish,
// which binds the checksums to an offset in a segment.
type group struct {
	buf   []byte
	count uint32
	// splices hold the data of large entries, which is not copied into buf. spliced is their total length.
	splices []splice
	spliced int
}

// splice is data that belongs before buf[at], in the record that begins at buf[record]. Its length is aligned.
type splice struct {
	record, at int
	data       []byte
}

func (g *group) reset() {
	if cap(g.buf) < groupHeaderSize || cap(g.buf) > keepBufferBytes {
		g.buf = make([]byte, groupHeaderSize, 64<<10)
	}
	*g = group{buf: g.buf[:groupHeaderSize]}
}

// size returns the length of the group including its header, a multiple of 8.
func (g *group) size() int64 { return int64(len(g.buf) + g.spliced) }

// addMessage marshals a protobuf record directly into the buffer.
func (g *group) addMessage(t recordType, m proto.Message) error {
	start := g.begin()
	buf, err := proto.MarshalOptions{}.MarshalAppend(g.buf, m)
	if err != nil {
		g.buf = g.buf[:start]
		return fmt.Errorf("encode a record of type %d: %w", t, err)
	}
	g.buf = buf
	return g.end(start, t, 0)
}

// addEntry retains the data of a large entry until the group is written or reset.
func (g *group) addEntry(e *raftpb.Entry) error {
	if !raftentry.Large(e) {
		return g.addMessage(recordEntry, e)
	}
	start := g.begin()
	head, err := raftentry.AppendHead(g.buf, e)
	if err != nil {
		return fmt.Errorf("encode entry %d: %w", e.GetIndex(), err)
	}
	data := e.GetData()
	n := len(data) - len(data)%alignment
	g.buf = head
	g.splices = append(g.splices, splice{record: start, at: len(g.buf), data: data[:n]})
	g.spliced += n
	g.buf = append(g.buf, data[n:]...)
	return g.end(start, recordEntry, n)
}

func (g *group) addBase(last uint64) error {
	start := g.begin()
	g.buf = order.AppendUint64(g.buf, last)
	return g.end(start, recordBase, 0)
}

func (g *group) begin() int {
	start := len(g.buf)
	g.buf = append(g.buf, make([]byte, recordHeaderSize)...)
	return start
}

// end completes the record that begins at start, and has the given number of bytes in a splice.
func (g *group) end(start int, t recordType, spliced int) error {
	length := len(g.buf) - start - recordHeaderSize + spliced
	for len(g.buf)%alignment != 0 {
		g.buf = append(g.buf, 0)
	}
	if g.size() > maxGroupBytes {
		return fmt.Errorf("record group exceeds %d bytes", maxGroupBytes)
	}
	order.PutUint32(g.buf[start+4:], uint32(length))
	g.buf[start+8] = byte(t)
	g.count++
	return nil
}

// finish writes the header and all checksums for position at, and returns the running checksum
// after the group.
func (g *group) finish(kind groupKind, at place, durable int64) uint32 {
	h := groupHeader{
		kind: kind, seq: at.seq, off: at.end, durable: durable,
		length: g.size() - groupHeaderSize, chain: at.chain, count: g.count,
	}
	h.encode(g.buf, at.salt)
	chain := crc32.Update(at.chain, castagnoli, g.buf[:groupHeaderSize])
	for pos, splices := groupHeaderSize, g.splices; pos < len(g.buf); {
		from, next := pos+4, pos+recordSize(order.Uint32(g.buf[pos+4:]))
		if len(splices) > 0 && splices[0].record == pos {
			s := splices[0]
			chain = crc32.Update(crc32.Update(chain, castagnoli, g.buf[from:s.at]), castagnoli, s.data)
			from, next, splices = s.at, next-len(s.data), splices[1:]
		}
		chain = crc32.Update(chain, castagnoli, g.buf[from:next])
		order.PutUint32(g.buf[pos:], chain)
		pos = next
	}
	return chain
}

// appendParts appends the group's bytes from an offset in its header on, as one slice unless it has splices.
func (g *group) appendParts(parts [][]byte, from int) [][]byte {
	for _, s := range g.splices {
		parts, from = append(parts, g.buf[from:s.at], s.data), s.at
	}
	return append(parts, g.buf[from:])
}

// writeTo writes the finished group at the offset.
func (g *group) writeTo(file io.WriterAt, offset int64) error {
	for _, part := range g.appendParts(make([][]byte, 0, 1), 0) {
		if _, err := file.WriteAt(part, offset); err != nil {
			return err
		}
		offset += int64(len(part))
	}
	return nil
}

// place is the position and running checksum for the next group.
type place struct {
	seq   uint64
	salt  uint64
	end   int64
	chain uint32
}

func recordSize(length uint32) int { return int(align(recordHeaderSize + int64(length))) }

// SnapshotRecord is a snapshot record: it states that the database covers the log up to Index.
type SnapshotRecord struct {
	Index, Term uint64
	// ConfState is the membership at Index; nil means none.
	ConfState *raftpb.ConfState
}

func (m SnapshotRecord) message() *raftpb.SnapshotMetadata {
	return &raftpb.SnapshotMetadata{Index: &m.Index, Term: &m.Term, ConfState: m.ConfState}
}

// addState appends the records that open a segment: the last index, the hard state and the snapshot record.
func (g *group) addState(t *tail) error {
	if err := g.addBase(t.last); err != nil {
		return err
	}
	if t.hard != (hardState{}) {
		if err := g.addMessage(recordHardState, t.hard.message()); err != nil {
			return err
		}
	}
	if t.snapshot.Index > 0 || t.snapshot.ConfState != nil {
		return g.addMessage(recordSnapshot, t.snapshot.message())
	}
	return nil
}
