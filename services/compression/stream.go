// Package compression compresses a sequence of messages as one Zstandard frame, so that each can refer to the earlier ones.
// The receiver must decode all of them, in order.
package compression

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/holdfastdb/holdfast/services/internal/lz"
)

const (
	// windowBytes is how far back a message can refer, which determines the memory of both sides.
	windowBits  = 18
	windowBytes = 1 << windowBits
	// historyBytes is the size of an Encoder's buffer. The window is moved to its start whenever a block may not fit.
	historyBytes = 2*windowBytes + blockBytesMax
	// tableBits gives an Encoder an index of 64 KiB.
	tableBits = 14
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
	finder lz.Finder
	// history ends with the last windowBytes of the frame's messages. It is empty before the frame's header is written.
	history  []byte
	out      []byte
	backoff  Backoff
	verifier verifier
}

// Wants reports whether to compress a message of the given size. It declines most messages while they do not shrink.
func (e *Encoder) Wants(size int) bool {
	return size >= messageBytesMin && size <= MessageBytesMax && e.backoff.Try()
}

// Bound returns the most bytes that Encode returns for a message of the given size.
func Bound(size int) int {
	const frameHeader, blockHeader, blockBytes = 32, 3, 32 << 10
	return size + frameHeader + blockHeader*(1+size/blockBytes)
}

// Encode returns the compressed concatenation of parts, which is valid until the next call. The caller must deliver it
// even if it is larger.
func (e *Encoder) Encode(parts ...[]byte) ([]byte, error) {
	if e.out = e.out[:0]; cap(e.out) > keptBytesMax {
		e.out = nil
	}
	size, start := 0, len(e.history) // history[start:] is the next block
	for _, part := range parts {
		size += len(part)
		for len(part) > 0 {
			if len(e.history) == 0 {
				e.startFrame()
			}
			if len(e.history) == start && start+blockBytesMax > cap(e.history) {
				e.finder.Discard(start - windowBytes)
				e.history, start = append(e.history[:0], e.history[start-windowBytes:]...), windowBytes
			}
			n := min(len(part), start+blockBytesMax-len(e.history))
			if e.history, part = append(e.history, part[:n]...), part[n:]; len(e.history)-start == blockBytesMax {
				start = e.encodeBlock(start)
			}
		}
	}
	if start < len(e.history) {
		e.encodeBlock(start)
	}
	e.backoff.Useful(size, len(e.out))
	return e.out, nil
}

// startFrame writes the header of a frame without a size or a checksum, because it never ends.
func (e *Encoder) startFrame() {
	const magic, noOptions, windowBitsMin = 0xfd2fb528, 0, 10
	e.out = append(binary.LittleEndian.AppendUint32(e.out, magic), noOptions, (windowBits-windowBitsMin)<<3)
	e.finder.Reset(tableBits)
	e.verifier.restart()
	if e.history == nil {
		e.history = make([]byte, 0, historyBytes)
	}
}

// encodeBlock writes the history from start on as one block, and returns its end. It leaves the block
// uncompressed unless the verifier accepts it.
func (e *Encoder) encodeBlock(start int) int {
	data, at := e.history[start:], len(e.out)
	e.out = appendBlock(e.out, data, e.finder.Find(e.history, start, 0, windowBytes))
	unverified := e.out[at:]
	if start == 0 { // with the frame's header
		unverified = e.out
	}
	if !e.verifier.accepts(unverified, data) {
		e.out = appendBlock(e.out[:at], data, nil)
	}
	return len(e.history)
}

// Restart makes the next message start a new frame.
func (e *Encoder) Restart() { e.history = e.history[:0] }

// Decoder expands the messages of one frame. The zero value is ready to use.
type Decoder struct {
	decoder *zstd.Decoder
	in      bytes.Reader
}

// Decode returns the next message, of the given size, in a new slice. After an error only Restart may be called.
func (d *Decoder) Decode(compressed []byte, size int) ([]byte, error) {
	if size <= 0 || size > MessageBytesMax {
		return nil, fmt.Errorf("it expands to %d bytes, expected 1 to %d", size, MessageBytesMax)
	}
	if err := d.feed(compressed); err != nil {
		return nil, err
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

// feed gives the decoder the next bytes of the frame.
func (d *Decoder) feed(compressed []byte) (err error) {
	d.in.Reset(compressed)
	if d.decoder == nil { // without concurrency, it starts no goroutine and reads only the blocks that it is asked for
		d.decoder, err = zstd.NewReader(&d.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(WindowBytesMax))
	}
	return err
}

// Restart releases the Decoder's memory, and makes it expect the start of a frame.
func (d *Decoder) Restart() {
	if d.decoder != nil {
		d.decoder.Close()
	}
	d.decoder = nil
}
