package transport

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftentry"
)

const (
	batchMessages protowire.Number = 2 // of peerv1.MessageBatch

	messageEntries protowire.Number = 7 // of raftpb.Message
)

// outgoing encodes as a peerv1.MessageBatch, writing each message directly into the send buffer.
type outgoing struct {
	messages []*raftpb.Message
	// bytes is the size of the encoded messages. SizeVT sets it.
	bytes int
}

// SizeVT implements codec.Encoder.
func (o *outgoing) SizeVT() (size int) {
	o.bytes = 0
	for _, m := range o.messages {
		n := proto.Size(m)
		o.bytes += n
		size += protowire.SizeTag(batchMessages) + protowire.SizeBytes(n)
	}
	return size
}

// MarshalToSizedBufferVT implements codec.Encoder. The messages must not change after SizeVT.
func (o *outgoing) MarshalToSizedBufferVT(buffer []byte) (int, error) {
	options := proto.MarshalOptions{UseCachedSize: true}
	b := buffer[:0]
	for _, m := range o.messages {
		b = protowire.AppendTag(b, batchMessages, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(options.Size(m)))
		var err error
		if b, err = options.MarshalAppend(b, m); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// sendable returns the batch in the form for package codec. A large entry, which is alone in its batch, is
// not copied for each follower: the buffers alias its data.
func (o *outgoing) sendable() (any, error) {
	m := o.messages[0]
	if len(o.messages) > 1 || len(m.GetEntries()) != 1 || !raftentry.Large(m.GetEntries()[0]) {
		return o, nil
	}
	entry, rest := m.GetEntries()[0], m.ProtoReflect().New()
	for field, value := range m.ProtoReflect().Range {
		if field.Number() != messageEntries {
			rest.Set(field, value)
		}
	}
	rest.SetUnknown(m.ProtoReflect().GetUnknown())
	head := protowire.AppendVarint(protowire.AppendTag(nil, batchMessages, protowire.BytesType), uint64(proto.Size(m)))
	head, err := proto.MarshalOptions{}.MarshalAppend(head, rest.Interface())
	if err != nil {
		return nil, err
	}
	head = protowire.AppendVarint(protowire.AppendTag(head, messageEntries, protowire.BytesType), uint64(proto.Size(entry)))
	head, err = raftentry.AppendHead(head, entry)
	return mem.BufferSlice{mem.SliceBuffer(head), mem.SliceBuffer(entry.GetData())}, err
}

// decodeMessage decodes a Raft message. Entry data, which is most of the message, aliases raw.
func decodeMessage(raw []byte) (*raftpb.Message, error) {
	m := &raftpb.Message{}
	others := proto.UnmarshalOptions{Merge: true}
	from := 0 // raw[:from] is decoded
	for at := 0; at < len(raw); {
		field, kind, n := protowire.ConsumeTag(raw[at:])
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		value := protowire.ConsumeFieldValue(field, kind, raw[at+n:])
		if value < 0 {
			return nil, protowire.ParseError(value)
		}
		end := at + n + value
		if field == messageEntries && kind == protowire.BytesType {
			if err := others.Unmarshal(raw[from:at], m); err != nil {
				return nil, err
			}
			data, _ := protowire.ConsumeBytes(raw[at+n : end])
			entry, err := raftentry.Decode(data)
			if err != nil {
				return nil, err
			}
			m.Entries = append(m.Entries, entry)
			from = end
		}
		at = end
	}
	return m, others.Unmarshal(raw[from:], m)
}
