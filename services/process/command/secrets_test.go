package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWithoutCredentials(t *testing.T) {
	for list, want := range map[string]string{
		"a:1, https://b:2/":                    "a:1, https://b:2/",
		"unix:///run/a@b,unixs:@c":             "unix:///run/a@b,unixs:@c",
		"a:1, https://u:SEC@RET@[::1]:2/,c:3":  "a:1,https://[::1]:2,c:3",
		"http://SECRET@a:1,http://b:2?SECRET=": "http://a:1,http://b:2",
	} {
		got, err := WithoutCredentials(list)
		require.NoError(t, err, list)
		require.Equal(t, want, got)
	}
	for _, list := range []string{
		"u:SECRET@a:1", "SECRET@a", "http://u:SECRET,x@a:1", "http://u:1/SECRET@a:1", "http://u:SECRET x@a:1",
		"http://u:1?SECRET@a:1", "http://u:1#SECRET@a:1",
	} {
		_, err := WithoutCredentials(list)
		require.ErrorContains(t, err, "xxxxx@a", list)
		require.NotContains(t, err.Error(), "SECRET")
	}
}
