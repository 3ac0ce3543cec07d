package compression_test

import (
	"bytes"
	"crypto/rand"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/compression"
)

func noise(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.Read(data)
	return data
}

func TestMessagesStayWithinTheBound(t *testing.T) {
	var encoder compression.Encoder
	var decoder compression.Decoder
	for _, size := range []int{1, 300, 64 << 10, 64<<10 + 1, compression.MessageBytesMax, 300} {
		message := noise(size)
		data, err := encoder.Encode(message[:size/2], message[size/2:])
		require.NoError(t, err)
		require.LessOrEqual(t, len(data), compression.Bound(size))
		got, err := decoder.Decode(data, size)
		require.NoError(t, err)
		require.True(t, bytes.Equal(message, got))
	}
}

func TestIncompressibleMessagesAreRarelyTried(t *testing.T) {
	var encoder compression.Encoder
	tries := func(message func() []byte) (n int) {
		for range 2000 {
			if encoder.Wants(1000) {
				_, err := encoder.Encode(message())
				require.NoError(t, err)
				n++
			}
		}
		return n
	}
	require.Less(t, tries(func() []byte { return noise(1000) }), 40)
	require.Greater(t, tries(func() []byte { return make([]byte, 1000) }), 1800)
}

func FuzzDecode(f *testing.F) {
	seed, err := new(compression.Encoder).Encode(bytes.Repeat([]byte("message"), 100))
	require.NoError(f, err)
	f.Add(seed, 700)
	f.Fuzz(func(t *testing.T, data []byte, size int) {
		if got, err := new(compression.Decoder).Decode(data, size); err == nil {
			require.Len(t, got, size)
			require.LessOrEqual(t, size, compression.MessageBytesMax)
		}
	})
}
