// Package compression compresses a sequence of messages as one Zstandard frame, so that each can refer to the earlier ones.
// The receiver must decode all of them, in order.
package compression

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
)

const (
	// windowBytes is how far back a message can refer, which determines the memory of both sides.
	windowBytes = 256 << 10
	// WindowBytesMax is the largest window that a Decoder accepts.
	WindowBytesMax = 1 << 20
	// MessageBytesMax limits a message. It allows for a request of the default maximum size.
	MessageBytesMax = 4 << 20
	// messageBytesMin is the smallest message that is worth the CPU time.
	messageBytesMin = 256
	// keptBytesMax limits the output buffer that is kept for the next message.
	keptBytesMax = 256 << 10
)

// Encoder compresses the messages of one frame. The zero value is ready to use, and allocates on first use.
type Encoder struct {
	encoder *zstd.Encoder
	out     bytes.Buffer
	backoff Backoff
	// started is set once the frame has a message, and failed once the library has failed on one.
	started, failed bool
}

// Wants reports whether to compress a message of the given size. It declines most messages while they do not shrink.
func (e *Encoder) Wants(size int) bool {
	return size >= messageBytesMin && size <= MessageBytesMax && e.backoff.Try()
}

// Bound returns the most bytes that Encode returns for a message of the given size.
func Bound(size int) int {
	const frameHeader, blockHeader = 32, 3
	return size + frameHeader + blockHeader*(1+size/storedBlockBytes)
}

// Encode returns the compressed concatenation of parts, which is valid until the next call. The caller must deliver it
// even if it is larger. Encode returns an error only for a message of more than MessageBytesMax.
//
// Compression only saves space, so it must not fail a write. If the library fails or panics, Encode
// stores this message and the rest of the frame uncompressed.
func (e *Encoder) Encode(parts ...[]byte) ([]byte, error) {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	if size > MessageBytesMax {
		return nil, fmt.Errorf("cannot compress a message of %d bytes: the limit is %d", size, MessageBytesMax)
	}
	if e.out.Reset(); e.out.Cap() > keptBytesMax {
		e.out = bytes.Buffer{}
	}
	if !e.failed && !e.compress(parts) {
		e.failed, e.encoder = true, nil // its state is unknown, and no longer matches the receiver's
	}
	data := e.out.Bytes()
	if e.failed {
		data = nil
		if !e.started {
			data = appendFrameHeader(data)
		}
		data = appendStoredBlocks(data, slices.Concat(parts...))
	}
	e.started = e.started || len(data) > 0
	e.backoff.Useful(size, len(data))
	return data, nil
}

// compress writes a message to e.out with the library's encoder, and reports whether that has worked.
func (e *Encoder) compress(parts [][]byte) (ok bool) {
	defer func() { _ = recover() }() // ok stays false
	if e.encoder == nil {
		var err error
		e.encoder, err = zstd.NewWriter(&e.out,
			zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(windowBytes),
			zstd.WithLowerEncoderMem(true), zstd.WithEncoderConcurrency(1),
			zstd.WithNoEntropyCompression(true), // both sides would build a Huffman table for each write
			zstd.WithEncoderCRC(false))          // the frame never ends, so no checksum would be sent
		if err != nil {
			return false
		}
	}
	for _, part := range parts {
		if _, err := e.encoder.Write(part); err != nil {
			return false
		}
	}
	return e.encoder.Flush() == nil
}

// Restart makes the next message start a new frame.
func (e *Encoder) Restart() {
	e.started, e.failed = false, false
	if e.encoder != nil {
		e.encoder.Reset(&e.out)
	}
}

// Decoder expands the messages of one frame. The zero value is ready to use.
type Decoder struct {
	decoder *zstd.Decoder
	in      bytes.Reader
}

// Decode returns the next message, of the given size, in a new slice. After an error only Restart may be called.
func (d *Decoder) Decode(compressed []byte, size int) (_ []byte, err error) {
	if size <= 0 || size > MessageBytesMax {
		return nil, fmt.Errorf("it expands to %d bytes, expected 1 to %d", size, MessageBytesMax)
	}
	d.in.Reset(compressed)
	if d.decoder == nil { // without concurrency, it starts no goroutine and reads only the blocks that it is asked for
		if d.decoder, err = zstd.NewReader(&d.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(WindowBytesMax)); err != nil {
			return nil, err
		}
	}
	plain := make([]byte, size)
	if _, err := io.ReadFull(d.decoder, plain); err != nil {
		return nil, err
	}
	if d.in.Len() > 0 {
		return nil, errors.New("it expands to more than the announced size")
	}
	return plain, nil
}

// Restart releases the Decoder's memory, and makes it expect the start of a frame.
func (d *Decoder) Restart() {
	if d.decoder != nil {
		d.decoder.Close()
	}
	d.decoder = nil
}
