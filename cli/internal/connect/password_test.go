package connect_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
)

func TestReadPasswordAcceptsFilesAsEditorsSaveThem(t *testing.T) {
	read := func(content string) ([]string, error) {
		file := filepath.Join(t.TempDir(), "password")
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		return connect.ReadPassword(file)
	}
	for content, want := range map[string][]string{
		"":                                  {""},
		"p":                                 {"p"},
		"pé\r\n":                            {"pé"},
		"\ufeffpé \r\n":                     {"\ufeffpé ", "pé"},
		"\xff\xfep\x00\xe9\x00\r\x00\n\x00": {"pé"},
		"\xfe\xff\x00p\x00\xe9":             {"pé"},
	} {
		got, err := read(content)
		require.NoError(t, err, "%q", content)
		require.Equal(t, want, got, "%q", content)
	}
	_, err := read("p\xe9\n")
	require.ErrorContains(t, err, "is not UTF-8 text")
}
