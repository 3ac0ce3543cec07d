package host

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheWorkingDirectoryStandsInForAMissingTmp(t *testing.T) {
	dir := t.TempDir()
	missing := filepath.Join(dir, "tmp")
	t.Setenv("TMPDIR", "")
	require.Equal(t, dir, tempDir(dir))
	require.Equal(t, ".", tempDir(missing))

	t.Setenv("TMPDIR", missing)
	_, err := CreateScratch("")
	require.ErrorIs(t, err, os.ErrNotExist, "a directory that the user has named is never replaced")
}
