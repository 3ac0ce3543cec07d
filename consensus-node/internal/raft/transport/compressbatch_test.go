package transport

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/data/compression"
)

// appendOf returns an append with one entry, which is committed if commit is at least index.
func appendOf(index, commit uint64, data []byte) *raftpb.Message {
	m := message(raftpb.MsgApp, index, 1)
	m.Commit, m.Entries[0].Data = &commit, data
	return m
}

// shares returns a function that sends an entry, and returns the share of its size that was sent.
func shares(t *testing.T, cfg Config) func(committed bool, data []byte) float64 {
	t.Helper()
	p := newPair(t, cfg, &fakeNode{})
	receiver, err := p.out.peer(2)
	require.NoError(t, err)
	// Bytes are counted after they are sent, so a heartbeat of p.connect could be mistaken for the first entry.
	eventually(t, "connected", func() bool {
		receiver.appends.mu.Lock()
		defer receiver.appends.mu.Unlock()
		return receiver.appends.open
	})
	index := uint64(0)
	return func(committed bool, data []byte) float64 {
		index++
		m, before := appendOf(index, 0, data), p.sentBytes(t)
		if committed {
			m.Commit = new(index)
		}
		p.out.Send([]*raftpb.Message{m})
		eventually(t, "it arrives unchanged", func() bool {
			for _, got := range p.to.messages() {
				if proto.Equal(m, got) {
					return p.sentBytes(t) > before
				}
			}
			return false
		})
		return (p.sentBytes(t) - before) / float64(len(data))
	}
}

func TestCompressAllEntries(t *testing.T) {
	share, random := shares(t, Config{Compress: true}), noise(4000)
	require.Greater(t, share(false, random), 1.0)
	require.Less(t, share(false, random), 0.1, "it refers to the earlier batch")
}

func TestOnlyABacklogIsCompressed(t *testing.T) {
	share, random := shares(t, Config{}), noise(2*backlogBytes)
	zeros := make([]byte, len(random))
	require.Greater(t, share(false, zeros), 1.0, "a write waits for it")
	require.Less(t, share(true, zeros), 0.1)
	require.Greater(t, share(true, zeros[:backlogBytes/2]), 1.0, "a follower that is only just behind")
	require.Greater(t, share(true, make([]byte, compression.MessageBytesMax/2)), 1.0, "too large to copy")
	require.Greater(t, share(true, random), 1.0)
	require.Less(t, share(true, random), 0.1, "it refers to the earlier batch")
}

func TestBadCompressedBatches(t *testing.T) {
	good, err := (&compressor{}).compress(&outgoing{messages: []*raftpb.Message{appendOf(1, 1, noise(300_000))}})
	require.NoError(t, err)
	data, size := good.GetCompressed(), good.GetDecodedSize()
	var wide bytes.Buffer
	encoder, err := zstd.NewWriter(&wide, zstd.WithWindowSize(2*compression.WindowBytesMax), zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	_, err = encoder.Write([]byte{0x12, 0})
	require.NoError(t, err)
	require.NoError(t, encoder.Flush())
	for name, batch := range map[string]*peerv1.MessageBatch{
		"no size":      {Compressed: data},
		"huge size":    {Compressed: data, DecodedSize: compression.MessageBytesMax + 1},
		"longer":       {Compressed: data, DecodedSize: size / 4},
		"shorter":      {Compressed: data, DecodedSize: size + 1},
		"truncated":    {Compressed: data[:len(data)-1], DecodedSize: size},
		"no Zstandard": {Compressed: noise(100), DecodedSize: size},
		"wide window":  {Compressed: wide.Bytes(), DecodedSize: 2},
	} {
		_, err := expand(&compression.Decoder{}, batch)
		require.Equal(t, codes.InvalidArgument, status.Code(err), name)
	}
}
