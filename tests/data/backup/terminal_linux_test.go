package backup

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestProgressIsABarOnlyOnATerminal(t *testing.T) {
	t.Parallel()
	c, bucket := framework.Standalone(t, framework.Options{}), t.TempDir()
	backup := startBackup(t, c, bucket)
	backup.stop(t)
	require.Contains(t, backup.Output(), `"msg":"downloading a snapshot"`)
	require.NotContains(t, backup.Output(), "\r")

	screen := ok(os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0))(t)
	defer screen.Close()
	require.NoError(t, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	terminal := ok(os.OpenFile(fmt.Sprint("/dev/pts/", ok(unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN))(t)), os.O_RDWR|unix.O_NOCTTY, 0))(t)
	cmd := command(bounded(t), t, "restore", "--from", bucket, "--output", filepath.Join(t.TempDir(), "db"))
	cmd.Stderr = terminal
	require.NoError(t, cmd.Start())
	require.NoError(t, terminal.Close())
	shown, _ := io.ReadAll(screen) // ends with EIO once the process has exited
	require.NoError(t, cmd.Wait())
	require.Contains(t, string(shown), "\rreading the snapshot [====================] 100%")
}
