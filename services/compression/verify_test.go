package compression

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each bug makes a block that is well-formed but wrong, or malformed.
func TestABugInTheEncoderCostsOnlyCompression(t *testing.T) {
	message := bytes.Repeat([]byte("a message that repeats "), 100)
	for name, bug := range map[string]func(e *Encoder){
		"wrong history": func(e *Encoder) { copy(e.history, message) },
		"wrong lengths": func(*Encoder) {
			for code := range lengthTable.first {
				lengthTable.first[code]--
			}
		},
		"wrong states": func(*Encoder) { lengthTable.stateBits-- },
	} {
		t.Run(name, func(t *testing.T) {
			var encoder Encoder
			var decoder Decoder
			pass := func(message []byte) (encodedBytes int) {
				data, err := encoder.Encode(message)
				require.NoError(t, err)
				got, err := decoder.Decode(data, len(message))
				require.NoError(t, err)
				require.Equal(t, message, got)
				return len(data)
			}
			intact := *lengthTable
			defer func() { *lengthTable = intact }()
			pass(bytes.Repeat([]byte("a message that differs "), 100))
			bug(&encoder)
			require.Greater(t, pass(message), len(message))
			pass(message)

			*lengthTable = intact
			encoder.Restart()
			decoder.Restart()
			require.Less(t, pass(message), 100)
		})
	}
}
