package segment

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeyFilesAsEditorsSaveThem(t *testing.T) {
	t.Parallel()
	load := func(text string) (*Keys, error) {
		path := filepath.Join(t.TempDir(), "key")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return LoadKeys(path)
	}
	file, err := NewKey()
	require.NoError(t, err)
	want, err := load(file)
	require.NoError(t, err)
	key := strings.TrimSpace(file)
	utf16 := "\xff\xfe" + strings.Join(strings.Split(key+"\r\n", ""), "\x00") + "\x00"
	for _, text := range []string{key, key + " \n", key + "\r\n", "\ufeff" + file, "  # old\n \n\t" + file, utf16} {
		got, err := load(text)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for text, cause := range map[string]string{
		"": "it is empty", "# old\r\n": "only comments", file + key[:40]: "line 2 is incomplete",
		"age1abc": "public key", "secret": "line 1 does not start with",
	} {
		_, err := load(text)
		require.ErrorContains(t, err, cause)
		require.NotContains(t, err.Error(), "keygen")
		require.NotContains(t, err.Error(), key[:40])
	}
}
