package transport

import (
	"bytes"
	"cmp"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// A receiver offers encodingZstd under batchEncodingKey in the header of a Messages stream. The sender may then
// compress any batch. All compressed batches of a stream form one frame, so each can refer to earlier ones.
const (
	batchEncodingKey = "holdfast-batch-encoding"
	encodingZstd     = "zstd"

	zstdWindowBytes = 1 << 20
	// decodedBytesMax limits a compressed batch. It allows for a request of the default maximum size.
	decodedBytesMax = 4 << 20
	// backlogBytes is the size from which a batch of committed entries shows that the receiver is behind.
	backlogBytes = 64 << 10
	// A batch that keeps more than uselessPercent of its size is followed by skippedBatches uncompressed ones.
	uselessPercent, skippedBatches = 90, 3
)

// compressor compresses the batches of one stream. It allocates its buffers on first use.
type compressor struct {
	encoder *zstd.Encoder
	out     bytes.Buffer
	skip    int
}

// compressorFor returns nil if the receiver of an open stream cannot decode compressed batches.
func compressorFor(stream messageStream) *compressor {
	if header, _ := stream.Header(); slices.Contains(header.Get(batchEncodingKey), encodingZstd) { // open saw any error
		return &compressor{}
	}
	return nil
}

// wants reports whether the batch is worth the CPU time. Only a backlog is: entries that a quorum has committed
// before they were sent to this member. No write waits for them.
func (c *compressor) wants(batch *outgoing) bool {
	if batch.bytes < backlogBytes || batch.bytes > decodedBytesMax/2 || !slices.ContainsFunc(batch.messages, carriesCommitted) {
		return false
	}
	c.skip--
	return c.skip < 0
}

func carriesCommitted(m *raftpb.Message) bool {
	return len(m.GetEntries()) > 0 && m.GetEntries()[0].GetIndex() <= m.GetCommit()
}

// compress returns the batch in compressed form, which the caller must send before the next call.
func (c *compressor) compress(batch *outgoing) (_ *peerv1.MessageBatch, err error) {
	if c.encoder == nil {
		c.encoder, err = zstd.NewWriter(&c.out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(zstdWindowBytes),
			zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false)) // the frame never ends, so no checksum is sent
		if err != nil {
			return nil, err
		}
	}
	plain := make([]byte, batch.SizeVT())
	if _, err := batch.MarshalToSizedBufferVT(plain); err != nil {
		return nil, err
	}
	c.out.Reset()
	_, err = c.encoder.Write(plain)
	if err := cmp.Or(err, c.encoder.Flush()); err != nil {
		return nil, err
	}
	if c.out.Len()*100 > len(plain)*uselessPercent {
		c.skip = skippedBatches
	}
	return &peerv1.MessageBatch{Compressed: c.out.Bytes(), DecodedSize: uint32(len(plain))}, nil
}

// decompressor decodes the compressed batches of one stream. The zero value is ready to use.
type decompressor struct {
	decoder *zstd.Decoder
	in      bytes.Reader
}

// expand returns the batch in uncompressed form. After an error the stream must end.
func (d *decompressor) expand(batch *peerv1.MessageBatch) (_ *peerv1.MessageBatch, err error) {
	if len(batch.GetCompressed()) == 0 {
		return batch, nil
	}
	if size := batch.GetDecodedSize(); size == 0 || size > decodedBytesMax {
		return nil, status.Errorf(codes.InvalidArgument, "a batch expands to %d bytes, expected 1 to %d", size, decodedBytesMax)
	}
	d.in.Reset(batch.GetCompressed())
	if d.decoder == nil { // without concurrency, it reads no further than the blocks that it is asked for
		if d.decoder, err = zstd.NewReader(&d.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindowBytes)); err != nil {
			return nil, err
		}
	}
	plain, expanded := make([]byte, batch.GetDecodedSize()), &peerv1.MessageBatch{} // the entries will alias plain
	if _, err = io.ReadFull(d.decoder, plain); err == nil {
		err = expanded.UnmarshalVTUnsafe(plain)
	}
	switch {
	case err != nil:
		return nil, status.Errorf(codes.InvalidArgument, "malformed compressed batch: %v", err)
	case d.in.Len() > 0:
		return nil, status.Errorf(codes.InvalidArgument, "a compressed batch expands to more than the %d bytes announced", len(plain))
	}
	return expanded, nil
}

func (d *decompressor) close() {
	if d.decoder != nil {
		d.decoder.Close()
	}
}
