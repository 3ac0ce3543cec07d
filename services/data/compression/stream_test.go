package compression_test

import (
	"bytes"
	"crypto/rand"
	mathrand "math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/data/compression"
	"github.com/holdfastdb/holdfast/services/testutil"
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

// The Decoder is the library's, which all releases use.
func TestFramesAreZstandard(t *testing.T) {
	rng := mathrand.New(mathrand.NewPCG(testutil.Seed(t), 0))
	var encoder compression.Encoder
	for range 4 {
		var decoder compression.Decoder
		var all []byte
		encoder.Restart()
		for len(all) < 2<<20 { // several windows
			size := testutil.Size(rng, 19)
			all = testutil.Extend(rng, all, size)
			message, cut := all[len(all)-size:], rng.IntN(size+1)
			data, err := encoder.Encode(message[:cut], message[cut:])
			require.NoError(t, err)
			require.LessOrEqual(t, len(data), compression.Bound(size))
			got, err := decoder.Decode(data, size)
			require.NoError(t, err)
			require.True(t, bytes.Equal(message, got))
		}
	}
}

func TestAMessageRefersToEarlierOnesOfItsFrame(t *testing.T) {
	var encoder compression.Encoder
	encoded := func(message []byte) int {
		data, err := encoder.Encode(message)
		require.NoError(t, err)
		return len(data)
	}
	message := noise(5000)
	encoded(message)
	for range 100 { // the window moves several times
		encoded(noise(20_000))
		require.Less(t, encoded(message), 50)
	}
	encoder.Restart()
	require.Greater(t, encoded(message), len(message))
}

func FuzzEncode(f *testing.F) {
	f.Add(bytes.Repeat([]byte("message"), 100), []byte("another message, and another"))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var encoder compression.Encoder
		var decoder compression.Decoder
		for _, message := range [][]byte{first, second} {
			data, err := encoder.Encode(message)
			require.NoError(t, err)
			if len(message) > 0 {
				got, err := decoder.Decode(data, len(message))
				require.NoError(t, err)
				require.Equal(t, message, got)
			}
		}
	})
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
