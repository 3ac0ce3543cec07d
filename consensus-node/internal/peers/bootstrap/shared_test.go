package bootstrap

import (
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyThePodsGroupMayShareTheDataDirectory(t *testing.T) {
	for mode, warns := range map[fs.FileMode]bool{
		0o700: false, 0o750: true, 0o705: true, fs.ModeSetgid | 0o770: false, fs.ModeSetgid | 0o775: true,
	} {
		dir := t.TempDir()
		require.NoError(t, os.Chown(dir, -1, os.Getegid())) // only a member of the group may set setgid
		require.NoError(t, os.Chmod(dir, mode))
		var log strings.Builder
		warnIfShared(dir, slog.New(slog.NewTextHandler(&log, nil)))
		require.Equal(t, warns, strings.Contains(log.String(), "chmod 700"), mode)
	}
}
