// Package raftentry encodes and decodes Raft log entries without copying their data.
package raftentry

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// The fields of raftpb.Entry.
const (
	entryType  protowire.Number = 1
	entryTerm  protowire.Number = 2
	entryIndex protowire.Number = 3
	entryData  protowire.Number = 4
)

// Large reports whether copying the entry's data costs more than writing it separately, after its head.
func Large(e *raftpb.Entry) bool { return len(e.GetData()) >= 1<<20 }

// AppendHead appends the encoding of e up to the first byte of its data. The data completes it.
func AppendHead(b []byte, e *raftpb.Entry) ([]byte, error) {
	head := &raftpb.Entry{Type: e.Type, Term: e.Term, Index: e.Index}
	head.ProtoReflect().SetUnknown(e.ProtoReflect().GetUnknown())
	b, err := proto.MarshalOptions{}.MarshalAppend(b, head)
	return protowire.AppendVarint(protowire.AppendTag(b, entryData, protowire.BytesType), uint64(len(e.GetData()))), err
}

// Decode decodes a raftpb.Entry without copying its data, which aliases raw.
func Decode(raw []byte) (*raftpb.Entry, error) {
	e := &struct { // in one allocation
		entry       raftpb.Entry
		kind        raftpb.EntryType
		term, index uint64
	}{}
	for rest := raw; len(rest) > 0; {
		field, kind, n := protowire.ConsumeTag(rest)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		rest = rest[n:]
		var number uint64
		switch {
		case field == entryData && kind == protowire.BytesType:
			var data []byte
			data, n = protowire.ConsumeBytes(rest)
			e.entry.Data = slices.Clip(data)
		case field <= entryIndex && kind == protowire.VarintType:
			number, n = protowire.ConsumeVarint(rest)
		default: // an unknown field, such as one from a later version
			other := &raftpb.Entry{}
			return other, proto.Unmarshal(raw, other)
		}
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		rest = rest[n:]
		switch field {
		case entryType:
			e.kind = raftpb.EntryType(number)
			e.entry.Type = &e.kind
		case entryTerm:
			e.term = number
			e.entry.Term = &e.term
		case entryIndex:
			e.index = number
			e.entry.Index = &e.index
		default: // entryData was set above
		}
	}
	return &e.entry, nil
}
