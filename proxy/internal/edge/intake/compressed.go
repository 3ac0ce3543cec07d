package intake

import (
	"context"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// decodeCompressed decodes a request that has the given size on the wire. If it fits into the window both before and
// after decompression, it does not wait. Otherwise it waits in its compressed form.
func (c *call) decodeCompressed(ctx context.Context, wireBytes int, request any) (err error) {
	compressor := encoding.GetCompressor(c.stream.RecvCompress())
	switch {
	case c.header[0] != 1:
		return status.Errorf(codes.Internal, "grpc: received unexpected payload format %d", c.header[0])
	case compressor == nil: // gRPC has refused an unknown encoding already
		return status.Error(codes.Internal, "grpc: compressed flag set with identity or empty encoding")
	}
	var compressed mem.BufferSlice
	defer func() { compressed.Free() }()
	// expand returns the request, or its first bytesMax+1 bytes.
	expand := func(bytesMax int) (_ mem.BufferSlice, err error) {
		if compressed == nil {
			if compressed, err = c.stream.Read(wireBytes); err != nil {
				return nil, streamError(err)
			}
		}
		return decompress(compressor, compressed, bytesMax)
	}
	bytesMax := c.server.RequestBytesMax
	if small := min(int(c.server.Intake.WindowBytes), bytesMax); wireBytes <= small {
		data, err := expand(small)
		if err != nil {
			return err
		}
		if data.Len() <= small {
			return c.finish(data, request)
		}
		data.Free()
	}
	c.release, err = c.server.Intake.Admit(ctx, int64(bytesMax), func() (int64, error) {
		data, err := expand(bytesMax)
		if err != nil {
			return 0, err
		}
		if data.Len() > bytesMax {
			data.Free()
			return 0, status.Errorf(codes.ResourceExhausted, "grpc: received message after decompression larger than max %d", bytesMax)
		}
		bytes := int64(data.Len())
		return bytes, c.finish(data, request)
	})
	return err
}

// decompress returns up to bytesMax+1 bytes of the content, or the error that gRPC has for invalid data.
func decompress(compressor encoding.Compressor, compressed mem.BufferSlice, bytesMax int) (mem.BufferSlice, error) {
	source := compressed.Reader()
	defer func() { _ = source.Close() }() // it never fails
	content, err := compressor.Decompress(source)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the message: %v", err)
	}
	if closer, ok := content.(io.Closer); ok {
		defer func() { _ = closer.Close() }() // it repeats the error of a read
	}
	data, err := mem.ReadAll(io.LimitReader(content, int64(bytesMax)+1), mem.DefaultBufferPool())
	if err != nil {
		data.Free()
		return nil, status.Errorf(codes.Internal, "grpc: failed to read decompressed data: %v", err)
	}
	return data, nil
}
