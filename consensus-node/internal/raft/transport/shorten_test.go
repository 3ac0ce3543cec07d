package transport

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

func TestAShortenedMessageArrivesWhole(t *testing.T) {
	own := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)),
		LogTerm: new(uint64(4)), Index: new(uint64(5)), Commit: new(uint64(6)), Vote: new(uint64(7)),
		Reject: new(true), RejectHint: new(uint64(8)), Context: []byte("context"), Snapshot: &raftpb.Snapshot{},
		Entries: []*raftpb.Entry{{Data: []byte("data")}}, Responses: []*raftpb.Message{{}},
	}
	fields := own.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		require.True(t, own.ProtoReflect().Has(fields.Get(i)), "shorten must copy %s", fields.Get(i).Name())
	}
	forwarded := proto.CloneOf(own)
	forwarded.From = new(uint64(9))
	originals := []*raftpb.Message{own, forwarded}
	batch := []*raftpb.Message{proto.CloneOf(own), proto.CloneOf(forwarded)}
	queued := batch[0]

	(&shortener{self: 1}).shorten(batch)
	require.True(t, proto.Equal(own, queued), "Raft still reads the message")
	require.Less(t, proto.Size(batch[0]), proto.Size(own))
	for i, m := range batch {
		raw, err := proto.Marshal(m)
		require.NoError(t, err)
		got, err := newServer(Config{ID: 2}, &fakeNode{}).decode(new(uint64(1)), raw)
		require.NoError(t, err)
		require.True(t, proto.Equal(originals[i], got), "got %v", got)
	}
}

// headerOnly is a stream that has been accepted with the header.
type headerOnly struct {
	messageStream
	header metadata.MD
}

func (s headerOnly) Header() (metadata.MD, error) { return s.header, nil }

func TestOnlyAReceiverThatImpliesIDsGetsShortenedMessages(t *testing.T) {
	cfg := &Config{ID: 1}
	require.Nil(t, cfg.shortenerFor(headerOnly{header: metadata.Pairs(acceptedKey, "1")}))
	require.NotNil(t, cfg.shortenerFor(headerOnly{header: metadata.Pairs(acceptedKey, "1", impliedIDsKey, "1")}))
}
