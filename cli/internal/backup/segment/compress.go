package segment

import (
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/holdfastdb/holdfast/services/data/compression"
)

// The options are constant and valid, so the constructors cannot fail.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
		return encoder
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(bodyBytesMax))
		return decoder
	})
)

// appendFrame appends data as one Zstandard frame. If the encoder panics, the frame holds the data
// uncompressed, because the backup would otherwise stop at the same value after every restart.
func appendFrame(dst, data []byte) (result []byte) {
	defer func() {
		if recover() != nil {
			result = compression.AppendStoredFrame(dst, data)
		}
	}()
	return compressor().EncodeAll(data, dst)
}
