package jsondepth

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestLimit(t *testing.T) {
	open, closed := strings.Repeat("[", levelsMax), strings.Repeat("]", levelsMax)
	for name, c := range map[string]struct{ passed, refused string }{
		"at the limit":               {open + closed, ""},
		"consecutive values":         {open + closed + open + closed, ""},
		"opening brackets as text":   {open + `"[{\"[{"`, ""},
		"an array":                   {open, "[]"},
		"an object":                  {open, "{}"},
		"a later value":              {"{}" + open, "["},
		"closing brackets as text":   {open + `"]}\"]}",`, "["},
		"a backslash ends the text":  {open + `"\\",`, "["},
		"a backslash precedes quote": {open + `"\\\"]",`, "["},
	} {
		t.Run(name, func(t *testing.T) {
			var want error
			if c.refused != "" {
				want = ErrTooDeep
			}
			text := c.passed + c.refused
			for _, from := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
				limited := Limit(from)
				got, err := io.ReadAll(limited)
				require.Equal(t, want, err)
				require.Equal(t, c.passed, string(got))
				_, err = io.ReadAll(limited)
				require.Equal(t, want, err, "the error stays")
			}
		})
	}
}

func TestValuesBeforeTheLimitAreDecoded(t *testing.T) {
	decoder := json.NewDecoder(Limit(strings.NewReader("{} {} " + strings.Repeat("[", 2*levelsMax))))
	var value any
	require.NoError(t, decoder.Decode(&value))
	require.NoError(t, decoder.Decode(&value))
	require.ErrorIs(t, decoder.Decode(&value), ErrTooDeep)
}
