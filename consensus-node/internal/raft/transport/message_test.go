package transport

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/network/codec"
)

func messages() []*raftpb.Message {
	number := func(n uint64) *uint64 { return &n }
	entry := func(data []byte) *raftpb.Entry {
		return &raftpb.Entry{Term: number(3), Index: number(1 << 40), Type: raftpb.EntryNormal.Enum(), Data: data}
	}
	return []*raftpb.Message{
		{},
		{Type: raftpb.MsgHeartbeat.Enum(), To: number(1), From: number(2), Term: number(3), Commit: number(4), Context: []byte("c")},
		{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{entry([]byte("one")), entry(nil), entry([]byte{}), {}}, Commit: number(7)},
		{Type: raftpb.MsgSnap.Enum(), Snapshot: &raftpb.Snapshot{Data: []byte("s")}, Responses: []*raftpb.Message{{Reject: new(true)}}},
	}
}

// A batch that is encoded where it is sent is the batch that the protocol names.
func TestOutgoingIsAMessageBatch(t *testing.T) {
	out := &outgoing{messages: messages()}
	buffer := make([]byte, out.SizeVT())
	n, err := out.MarshalToSizedBufferVT(buffer)
	require.NoError(t, err)
	require.Equal(t, len(buffer), n)
	batch := &peerv1.MessageBatch{}
	require.NoError(t, proto.Unmarshal(buffer, batch))
	require.Equal(t, out.bytes, batchBytes(batch.GetMessages()))
	require.Len(t, batch.GetMessages(), len(out.messages))
	for i, raw := range batch.GetMessages() {
		got, err := decodeMessage(raw)
		require.NoError(t, err)
		require.True(t, proto.Equal(out.messages[i], got), "want %v, got %v", out.messages[i], got)
	}
}

func TestLargeEntryIsSentWithoutACopy(t *testing.T) {
	data := bytes.Repeat([]byte("large"), batchBytesMax)
	want := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(uint64(1)), Commit: new(uint64(7)), Context: []byte("c"),
		Entries: []*raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(8)), Data: data}},
	}
	message, err := (&outgoing{messages: []*raftpb.Message{want}}).sendable()
	require.NoError(t, err)
	encoded, err := codec.New(nil).Marshal(message)
	require.NoError(t, err)
	require.Same(t, &data[0], &encoded[len(encoded)-1].ReadOnlyData()[0])

	batch, got := &peerv1.MessageBatch{}, &raftpb.Message{}
	require.NoError(t, proto.Unmarshal(encoded.Materialize(), batch))
	require.Len(t, batch.GetMessages(), 1)
	require.NoError(t, proto.Unmarshal(batch.GetMessages()[0], got))
	require.True(t, proto.Equal(want, got))
}

// FuzzDecodeMessage: it decodes as protobuf does, and refuses what protobuf refuses.
func FuzzDecodeMessage(f *testing.F) {
	for _, m := range messages() {
		data, err := proto.Marshal(m)
		require.NoError(f, err)
		f.Add(data)
		f.Add(append(data, data...))
		f.Add(append(data, 0x3a, 0x04, 0x22, 0x01, 'x', 0x50)) // an entry cut short
		f.Add(append(data, 0x3a, 0x05, 0x22, 0x01, 'x', 0x50, 0x01))
		f.Add(append(data, 0x38, 0x05)) // the entries as a number
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		want := &raftpb.Message{}
		wantErr := proto.Unmarshal(data, want)
		got, err := decodeMessage(data)
		require.Equal(t, wantErr == nil, err == nil, "%x: want %v, got %v", data, wantErr, err)
		if err == nil {
			require.True(t, proto.Equal(want, got), "%x: want %v, got %v", data, want, got)
		}
	})
}
