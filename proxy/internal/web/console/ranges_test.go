package console

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommonPrefix(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ key, end, want string }{
		{"/pods/", "/pods0", "/pods/"},
		{"/pods/shop/web\x00", "/pods0", "/pods/"},
		{"/log/10", "/log/35", "/log/"},
		{"a\xff", "b", "a\xff"},
		{"a", openEnd, ""},
		{"\x00", openEnd, ""},
	} {
		require.Equal(t, c.want, string(commonPrefix([]byte(c.key), []byte(c.end))), "%q", c)
	}
}
