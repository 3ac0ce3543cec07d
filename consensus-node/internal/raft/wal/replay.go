package wal

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftentry"
)

// apply replays the records of one intact group. An invalid record with a valid checksum comes from
// a bug or a newer version, so apply reports it as damage rather than guess.
func (s *scan) apply(seg *segment, h groupHeader, records []byte) error {
	if h.count == 0 {
		return s.show(Record{File: seg.path, Offset: h.off, Kind: RecordConfirm, Durable: h.durable})
	}
	off, packed := h.off+groupHeaderSize, h.count == 1 && recordType(records[8]) == recordCompressed
	if packed {
		plain, err := s.unpack(seg, payloadOf(records))
		if err != nil {
			return s.damage(seg.path, off, "invalid record: "+err.Error())
		}
		seg.saved += max(0, int64(len(plain)-len(records)))
		records = plain
	}
	for len(records) > 0 {
		n, payload := recordExtent(records), payloadOf(records)
		r := Record{File: seg.path, Offset: off, Durable: h.durable}
		if err := s.record(recordType(records[8]), payload, &r, h.off == headerSize); err != nil {
			return s.damage(seg.path, off, "invalid record: "+err.Error())
		}
		if err := s.show(r); err != nil {
			return err
		}
		if records = records[n:]; !packed {
			off += int64(n)
		}
	}
	return nil
}

func payloadOf(record []byte) []byte {
	return record[recordHeaderSize : recordHeaderSize+int(order.Uint32(record[4:]))]
}

func (s *scan) record(t recordType, payload []byte, r *Record, opening bool) error {
	switch t {
	case recordBase:
		r.Kind = RecordBase
		return s.base(payload, opening)
	case recordEntry:
		e, err := raftentry.Decode(bytes.Clone(payload))
		if err != nil {
			return err
		}
		r.Kind, r.Entry = RecordEntry, e
		return s.entry(e)
	case recordHardState:
		r.Kind, r.HardState = RecordHardState, &raftpb.HardState{}
		if err := proto.Unmarshal(payload, r.HardState); err != nil {
			return err
		}
		s.hard = hardState{r.HardState.GetTerm(), r.HardState.GetVote(), r.HardState.GetCommit()}
		return nil
	case recordSnapshot, recordReset:
		r.Kind = RecordKindSnapshot
		var m raftpb.SnapshotMetadata
		if err := proto.Unmarshal(payload, &m); err != nil {
			return err
		}
		r.Snapshot, r.Reset = SnapshotRecord{m.GetIndex(), m.GetTerm(), m.GetConfState()}, t == recordReset
		return s.setSnapshot(r.Snapshot, r.Reset)
	case recordCompressed:
		return errors.New("a compressed record is not alone in its group")
	}
	return fmt.Errorf("unknown record type %d", t)
}

// base handles the record that gives the log's last index at the start of a segment. It takes the index from
// the first remaining segment, and verifies it for each later one.
func (s *scan) base(payload []byte, opening bool) error {
	if !opening || len(payload) != 8 {
		return errors.New("base record outside a segment's opening group")
	}
	last := order.Uint64(payload)
	if len(s.infos) > 1 && last != s.last {
		return fmt.Errorf("the segment begins after entry %d, but the previous segment ends at %d", last, s.last)
	}
	s.last = last
	return nil
}

func (s *scan) entry(e *raftpb.Entry) error {
	index := e.GetIndex()
	if err := s.checkEntry(index); err != nil {
		return err
	}
	// Entries below the first retained one were in released segments.
	if n := len(s.entries); n > 0 {
		first := s.entries[0].GetIndex()
		keep := max(index, first) - first
		clear(s.entries[keep:])
		s.entries = s.entries[:keep]
	}
	s.entries = append(s.entries, e)
	s.tail.entry(index, e.GetTerm())
	info := &s.infos[len(s.infos)-1]
	info.lastIndex = max(info.lastIndex, index)
	return nil
}

func (s *scan) setSnapshot(m SnapshotRecord, reset bool) error {
	if err := s.checkSnapshot(m); err != nil {
		return err
	}
	if !reset && m.Index > s.last {
		return fmt.Errorf("snapshot at %d is beyond the last entry %d but does not replace the log", m.Index, s.last)
	}
	if reset {
		clear(s.entries)
		s.entries = s.entries[:0]
		capLastIndexes(s.infos, m.Index)
	}
	covered := 0
	for covered < len(s.entries) && s.entries[covered].GetIndex() <= m.Index {
		covered++
	}
	clear(s.entries[:covered]) // let the garbage collector free them
	s.entries = s.entries[covered:]
	s.tail.setSnapshot(m, reset)
	return nil
}

// capLastIndexes lowers each segment's lastIndex to at most index after a snapshot has replaced the whole
// log, so that discarded entries do not prevent a segment's release.
func capLastIndexes(infos []segmentInfo, index uint64) {
	for i := range infos {
		infos[i].lastIndex = min(infos[i].lastIndex, index)
	}
}
