package transport

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/data/compression"
	"github.com/holdfastdb/holdfast/services/network/codec"
)

// A receiver offers encodingZstd under batchEncodingKey in the header of a Messages stream. The sender may then
// compress any batch. All compressed batches of a stream form one frame, so each can refer to earlier ones.
const (
	batchEncodingKey = "holdfast-batch-encoding"
	encodingZstd     = "zstd"

	// backlogBytes is the size from which a batch of committed entries shows that the receiver is behind.
	backlogBytes = 64 << 10
)

// compressor compresses the batches of one stream.
type compressor struct {
	encoder      compression.Encoder
	buffers      codec.Pool
	always       bool        // Config.Compress
	confidential func() bool // Config.Confidential
}

// compressorFor returns nil if the receiver of an open stream cannot decode compressed batches.
func (c *Config) compressorFor(stream messageStream) *compressor {
	if header, _ := stream.Header(); slices.Contains(header.Get(batchEncodingKey), encodingZstd) { // open saw any error
		return &compressor{always: c.Compress, confidential: c.Confidential}
	}
	return nil
}

// wants reports whether the batch is worth the CPU time. By default only a backlog is: entries that a quorum has committed
// before they were sent to this member. No write waits for them.
func (c *compressor) wants(batch *outgoing) bool {
	wanted := c.always && slices.ContainsFunc(batch.messages, carriesEntries) ||
		batch.bytes >= backlogBytes && slices.ContainsFunc(batch.messages, carriesCommitted)
	if !wanted || c.confidential() {
		return false
	}
	return batch.bytes <= compression.MessageBytesMax/2 && c.encoder.Wants(batch.bytes)
}

func carriesEntries(m *raftpb.Message) bool { return len(m.GetEntries()) > 0 }

func carriesCommitted(m *raftpb.Message) bool {
	return carriesEntries(m) && m.GetEntries()[0].GetIndex() <= m.GetCommit()
}

// compress returns the batch in compressed form, which the caller must send before the next call.
func (c *compressor) compress(batch *outgoing) (*peerv1.MessageBatch, error) {
	size := batch.SizeVT()
	plain := c.buffers.Take(size)[:size]
	defer c.buffers.Put(&plain)
	if _, err := batch.MarshalToSizedBufferVT(plain); err != nil {
		return nil, err
	}
	data, err := c.encoder.Encode(plain)
	return &peerv1.MessageBatch{Compressed: data, DecodedSize: uint32(len(plain))}, err
}

// expand returns the batch in uncompressed form. After an error the stream must end.
func expand(decoder *compression.Decoder, batch *peerv1.MessageBatch) (*peerv1.MessageBatch, error) {
	if len(batch.GetCompressed()) == 0 {
		return batch, nil
	}
	expanded := &peerv1.MessageBatch{}
	plain, err := decoder.Decode(batch.GetCompressed(), int(batch.GetDecodedSize()))
	if err == nil {
		err = expanded.UnmarshalVTUnsafe(plain) // the entries alias plain
	}
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "malformed compressed batch: %v", err)
	}
	return expanded, nil
}
