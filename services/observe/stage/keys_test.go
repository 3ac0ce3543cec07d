package stage

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeysAreCutAndEscaped(t *testing.T) {
	long := strings.Repeat("k", KeyBytesMax-1)
	for _, c := range []struct {
		shown     Keys
		key, want string
	}{
		{FullKeys, "/größe 1", "/größe 1"},
		{FullKeys, "a\x00\n\xff\u202e", `a\x00\x0a\xff\xe2\x80\xae`},
		{FullKeys, long + "ö", long + `\xc3...`},
		{KeyPrefixes, "/registry/secrets/team/name", "/registry/secrets/"},
		{KeyPrefixes, "user:alice", "user:"},
		{KeyPrefixes, "alice", ""},
		{NoKeys, "/a/b", ""},
	} {
		got := ""
		for _, a := range c.shown.Attribute(KeyAttribute, []byte(c.key)) {
			got = a.Value.AsString()
		}
		require.Equal(t, c.want, got)
	}
}

func TestTheStricterSettingWins(t *testing.T) {
	order := []Keys{NoKeys, KeyPrefixes, FullKeys}
	for i, own := range order {
		for j, other := range order {
			require.Equal(t, order[min(i, j)], own.AtMost(string(other)))
		}
		require.Equal(t, NoKeys, own.AtMost(""), "an earlier release may have been told to hide keys")
	}
}
