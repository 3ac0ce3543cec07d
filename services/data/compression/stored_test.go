package compression

import (
	"bytes"
	"errors"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
)

// failingWriter passes half of a write on, and then fails.
type failingWriter struct {
	out  *bytes.Buffer
	fail func() error
}

func (w *failingWriter) Write(data []byte) (int, error) {
	if w.fail == nil {
		return w.out.Write(data)
	}
	w.out.Write(data[:len(data)/2])
	return 0, w.fail()
}

func TestAFrameContinuesUncompressedIfTheEncoderFails(t *testing.T) {
	message := bytes.Repeat([]byte("message "), 20_000)
	for name, fail := range map[string]func() error{
		"error": func() error { return errors.New("a bug") },
		"panic": func() error { panic("a bug") },
	} {
		for _, failing := range []int{0, 2} { // the first message also has the frame's header
			var e Encoder
			var d Decoder
			deliver := func() (size int) {
				data, err := e.Encode(message[:5], nil, message[5:])
				require.NoError(t, err, name)
				require.LessOrEqual(t, len(data), Bound(len(message)), name)
				got, err := d.Decode(data, len(message))
				require.NoError(t, err, name)
				require.True(t, bytes.Equal(message, got), name)
				return len(data)
			}
			deliver() // creates the library's encoder
			e.Restart()
			d.Restart()
			w := &failingWriter{out: &e.out}
			e.encoder.Reset(w)
			for range failing {
				require.Less(t, deliver(), 1000)
			}
			w.fail = fail
			require.Greater(t, deliver(), len(message))
			require.Greater(t, deliver(), len(message))

			e.Restart()
			d.Restart()
			require.Less(t, deliver(), 1000, "the next frame is compressed again")
		}
	}
}

func TestAMessageInManyPartsIsStoredWithinTheBound(t *testing.T) {
	e := Encoder{failed: true}
	parts := bytes.SplitAfter(bytes.Repeat([]byte("part "), 1000), []byte(" "))
	data, err := e.Encode(parts...)
	require.NoError(t, err)
	require.LessOrEqual(t, len(data), Bound(5000))
}

func TestAMessageThatNoDecoderAcceptsIsRefused(t *testing.T) {
	_, err := new(Encoder).Encode(make([]byte, MessageBytesMax), []byte("1"))
	require.ErrorContains(t, err, "4194305 bytes")
}

func TestStoredFramesAreZstandard(t *testing.T) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	require.NoError(t, err)
	defer decoder.Close()
	for _, size := range []int{0, 1, storedBlockBytes, storedBlockBytes + 1, 3 * windowBytes} {
		data := bytes.Repeat([]byte("d"), size)
		got, err := decoder.DecodeAll(AppendStoredFrame(nil, data), nil)
		require.NoError(t, err)
		require.True(t, bytes.Equal(data, got), size)
	}
}
