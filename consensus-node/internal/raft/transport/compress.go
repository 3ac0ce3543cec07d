package transport

import (
	"context"
	"slices"

	"github.com/klauspost/compress/s2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// A receiver offers encodings under encodingKey in the header of its Identify response, and a sender names its
// choice in the header of the Snapshot stream. With encodingS2, the data of each chunk is one S2 block. The size and
// the CRC are those of the uncompressed data. The costlier SHA-256 covers the data as it is sent.
const (
	encodingKey = "holdfast-snapshot-encoding"
	encodingS2  = "s2"
)

// chunkCodec encodes or decodes the chunks of one stream. Each result is valid until the next call.
type chunkCodec struct {
	compressed bool
	buf        []byte
}

func offerEncodings(ctx context.Context) {
	_ = grpc.SetHeader(ctx, metadata.Pairs(encodingKey, encodingS2)) // without it, snapshots are not compressed
}

// chooseEncoding returns the codec for a receiver, and the context with which to open the stream.
func (c *Config) chooseEncoding(ctx context.Context, client peerv1.PeerClient) (context.Context, *chunkCodec) {
	bounded, cancel := context.WithTimeout(ctx, c.Timing.Of(handshakeTimeout))
	defer cancel()
	var header metadata.MD
	if _, err := client.Identify(bounded, &peerv1.IdentifyRequest{}, grpc.Header(&header)); err != nil || !slices.Contains(header.Get(encodingKey), encodingS2) {
		return ctx, &chunkCodec{}
	}
	return metadata.AppendToOutgoingContext(ctx, encodingKey, encodingS2), &chunkCodec{compressed: true}
}

// chosenEncoding returns the codec of an incoming stream.
func chosenEncoding(ctx context.Context) *chunkCodec {
	return &chunkCodec{compressed: slices.Contains(metadata.ValueFromIncomingContext(ctx, encodingKey), encodingS2)}
}

func (c *chunkCodec) encode(data []byte) []byte {
	if !c.compressed {
		return data
	}
	c.buf = s2.Encode(c.buf[:cap(c.buf)], data)
	return c.buf
}

func (c *chunkCodec) decode(data []byte) (_ []byte, err error) {
	if !c.compressed {
		return data, nil
	}
	if size, _ := s2.DecodedLen(data); size > chunkBytes { // Decode reports a malformed length
		return nil, status.Errorf(codes.DataLoss, "a chunk of the snapshot expands to %d bytes, more than %d", size, chunkBytes)
	}
	if c.buf, err = s2.Decode(c.buf[:cap(c.buf)], data); err != nil {
		return nil, status.Errorf(codes.DataLoss, "a chunk of the snapshot is damaged: %v", err)
	}
	return c.buf, nil
}
