package wal

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/data/compression"
)

// segmentInfo is the in-memory summary of a segment.
type segmentInfo struct {
	seq  uint64
	size int64
	// lastIndex is the highest index of an entry in the segment that may still be valid.
	lastIndex uint64
}

// scan is one read-only pass over the whole log that distinguishes a torn tail from corruption.
// Open repairs the log afterwards; Dump only reports its records.
type scan struct {
	fs    vfs.FS
	dir   string
	visit func(Record) error // may be nil

	tail
	entries []*raftpb.Entry // entries after the snapshot record
	infos   []segmentInfo
	others  []string
	buf     []byte // content of the segment being read
	decoder compression.Decoder

	// State of the last segment.
	cur     segment
	claimed int64 // highest offset that an intact header records as durable
	dataEnd int64 // end of the last group with records
	sealed  bool
	// prev is the previous segment, positioned at its seal (its end marker). The seal may be missing
	// (unsealed) only while the last segment is empty.
	prev     *segment
	unsealed bool
}

// run reads the whole log.
func (s *scan) run() error {
	seqs, others, err := listSegments(s.fs, s.dir)
	if err != nil {
		return err
	}
	if len(seqs) == 0 {
		return errNoLog(s.dir)
	}
	s.others = others
	next, err := s.header(seqs[0], nil)
	if err != nil {
		return err
	}
	for i, seq := range seqs {
		cur := next
		if i+1 == len(seqs) {
			return s.end(cur)
		}
		if seqs[i+1] != seq+1 {
			err = s.damage(path(s.dir, seq+1), 0, missing)
		} else {
			next, err = s.header(seqs[i+1], cur)
		}
		if err == nil {
			err = s.segment(cur, next)
		} else {
			err = s.upTo(cur, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const missing = "the file is missing"

// end reads the last segment and checks that the log is complete.
func (s *scan) end(cur *segment) error {
	if err := s.segment(cur, nil); err != nil {
		return err
	}
	if s.sealed {
		return s.damage(path(s.dir, cur.seq+1), 0, missing)
	}
	return s.finish()
}

// upTo reads a segment whose successor is missing or corrupt, to visit its records and find the last
// intact index. Damage in this segment takes precedence over err.
func (s *scan) upTo(cur *segment, err error) error {
	damage, ok := errors.AsType[*DamageError](err)
	if !ok {
		return err
	}
	if err := s.segment(cur, nil); err != nil {
		return err
	}
	damage.Survives = s.last
	return damage
}

// header reads a segment's header and checks it against the previous segment's.
func (s *scan) header(seq uint64, prev *segment) (*segment, error) {
	seg := &segment{path: path(s.dir, seq), off: headerSize}
	b, _, err := readFile(s.fs, seg.path, nil, headerSize)
	if err != nil {
		return nil, err
	}
	if seg.chain, err = seg.decode(b); errors.Is(err, ErrVersion) {
		return nil, fmt.Errorf("%s: %w", seg.path, err)
	} else if err != nil {
		return nil, s.damage(seg.path, 0, err.Error())
	}
	if seg.seq != seq || prev != nil && seg.md != prev.md {
		return nil, s.damage(seg.path, 0, "the segment belongs to another log or another position in this log")
	}
	return seg, nil
}

// segment reads one segment. next holds its successor's header and is nil for the last segment.
func (s *scan) segment(seg, next *segment) error {
	data, size, err := readFile(s.fs, seg.path, s.buf, seg.size)
	if err != nil {
		return err
	}
	if size < seg.size {
		return s.damage(seg.path, size, fmt.Sprintf("the file is shorter than the %d bytes recorded in its header", seg.size))
	}
	s.buf, seg.data = data, data
	s.infos = append(s.infos, segmentInfo{seq: seg.seq, size: seg.size})
	if err := s.show(Record{File: seg.path, Kind: RecordSegment, Durable: seg.openingEnd}); err != nil {
		return err
	}
	s.claimed, s.dataEnd = seg.openingEnd, 0
	defer s.decoder.Restart()
	if s.unsealed && next != nil {
		return s.sealMissing()
	}
	if next == nil {
		return s.lastSegment(seg)
	}
	return s.sealedSegment(seg, next)
}

// sealedSegment reads a segment other than the last. The successor's header gives its expected end
// offset and checksum.
func (s *scan) sealedSegment(seg, next *segment) error {
	for seg.off < next.prevEnd {
		h, records, flaw := seg.next()
		if flaw == nil && h.kind == kindSeal {
			return s.damage(seg.path, h.off, "the segment is sealed before the end recorded in the next segment")
		}
		if flaw != nil {
			return s.damage(seg.path, flaw.off, flaw.reason)
		}
		if err := s.apply(seg, h, records); err != nil {
			return err
		}
	}
	if seg.off != next.prevEnd || seg.chain != next.prevChain {
		return s.damage(seg.path, seg.off, "the segment's end does not match the next segment's header")
	}
	prev := *seg
	prev.data = nil // the buffer is reused
	s.prev = &prev
	h, _, flaw := seg.next()
	if s.unsealed = flaw != nil; s.unsealed {
		return nil
	}
	if h.kind != kindSeal {
		return s.damage(seg.path, h.off, "found a record group where the segment's seal was expected")
	}
	return s.show(Record{File: seg.path, Offset: next.prevEnd, Kind: RecordSeal, Durable: next.prevEnd})
}

// lastSegment reads to the end of the log and decides whether the bytes there are a torn tail or
// corruption.
func (s *scan) lastSegment(seg *segment) error {
	for {
		h, records, flaw := seg.next()
		if flaw != nil {
			if max(s.claimed, seg.claimed(seg.off)) > seg.off {
				return s.damage(seg.path, flaw.off, flaw.reason)
			}
			break
		}
		if h.kind == kindSeal {
			s.sealed = true
			break
		}
		if h.off >= seg.openingEnd && s.unsealed {
			return s.sealMissing()
		}
		s.claimed = max(s.claimed, h.durable)
		if h.count > 0 {
			s.dataEnd = seg.off
		}
		if err := s.apply(seg, h, records); err != nil {
			return err
		}
	}
	s.cur = *seg
	return nil
}

// finish checks that no entries are missing between the snapshot record and the end of the log.
func (s *scan) finish() error {
	if s.last < s.snapshot.Index || uint64(len(s.entries)) != s.last-s.snapshot.Index {
		s.last = s.snapshot.Index // the entries after the gap are unusable
		return s.damage(path(s.dir, s.infos[0].seq), 0,
			fmt.Sprintf("the log starts too late: entries from %d on are missing", s.snapshot.Index+1))
	}
	return nil
}

func (s *scan) sealMissing() error {
	return s.damage(s.prev.path, s.prev.off, "the seal of the segment is missing")
}

func (s *scan) damage(file string, off int64, reason string) error {
	return &DamageError{File: file, Offset: off, Reason: reason, Survives: s.last}
}

func (s *scan) show(r Record) error {
	if s.visit == nil {
		return nil
	}
	return s.visit(r)
}
