package automember

import (
	"crypto/sha256"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// contents returns the checksum of each file under dir.
func contents(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	sums, files := map[string][sha256.Size]byte{}, os.DirFS(dir)
	require.NoError(t, fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		var data []byte
		if err == nil && !entry.IsDir() {
			data, err = fs.ReadFile(files, path)
		}
		sums[path] = sha256.Sum256(data)
		return err
	}))
	return sums
}

// moveIntoPlace replaces the directory at path, while the member's process is paused.
func (m *member) moveIntoPlace(from, path string) {
	require.NoError(m.t, m.process.Signal(syscall.SIGSTOP))
	if err := os.Rename(path, path+".hidden"); !os.IsNotExist(err) {
		require.NoError(m.t, err)
	}
	require.NoError(m.t, os.Rename(from, path))
	require.NoError(m.t, m.process.Signal(syscall.SIGCONT))
}

func TestNewDirectoriesKeepEtcdOut(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b")
		all[:1].found()
		all[1:].start(all).ready()
		for _, m := range all {
			require.FileExists(t, filepath.Join(m.dir, "member", "wal", "holdfast-data-do-not-start-etcd.wal"))
		}
	})
}

func TestDataThatArrivesDuringTheWaitIsUsed(t *testing.T) {
	t.Parallel()
	for name, arrive := range map[string]func(c *member, walDir string, start func()){
		"data directory": func(c *member, _ string, start func()) {
			require.NoError(c.t, os.Rename(c.dir, c.dir+".real"))
			start()
			c.moveIntoPlace(c.dir+".real", c.dir)
		},
		"wal-dir": func(c *member, walDir string, start func()) {
			require.NoError(c.t, os.Rename(walDir, walDir+".real"))
			start()
			c.moveIntoPlace(walDir+".real", walDir)
		},
		"in place of damaged data": func(c *member, _ string, start func()) {
			require.NoError(c.t, os.CopyFS(c.dir+".real", os.DirFS(c.dir)))
			require.NoError(c.t, os.Truncate(c.database(), 9000))
			start()
			c.moveIntoPlace(c.dir+".real", c.dir)
		},
	} {
		sim.Run(t, name, func(t *testing.T) {
			all, walDir := newMembers(t, "a", "b", "c"), filepath.Join(t.TempDir(), "wal")
			c := all[2]
			if name == "wal-dir" {
				c.flags = append(c.flags, "--wal-dir", walDir)
			}
			before := all.found().whole()
			for _, m := range all {
				m.stop(syscall.SIGKILL)
			}
			arrive(c, walDir, func() { c.start(all).waits("waiting to join a cluster") })
			all[:2].start(all)
			require.Equal(t, before, all.whole())
			require.Empty(t, c.setAside())
		})
	}
}

func TestARunningMemberLeavesAReplacedDirectoryAlone(t *testing.T) {
	t.Parallel()
	for name, part := range map[string]string{"data directory": "", "without the option": "", "log": "member/log", "database": "member/snap/db"} {
		sim.Run(t, name, func(t *testing.T) {
			all := newMembers(t, "a")
			a := all[0]
			if name == "without the option" {
				a.flags = nil
			}
			all.found()
			other := a.stop(syscall.SIGTERM).dir + ".other"
			require.NoError(t, os.CopyFS(other, os.DirFS(a.dir)))
			all.start(all).ready()
			a.put("key", "only in the directory that is replaced")
			require.NoError(t, a.defragment()) // replaces the database itself
			a.put("key", "the member goes on")

			from, path := filepath.Join(other, part), filepath.Join(a.dir, part)
			read := func(path string) any {
				if data, err := os.ReadFile(path); err == nil {
					return sha256.Sum256(data)
				}
				return contents(t, path)
			}
			before := read(from)
			a.moveIntoPlace(from, path)
			_ = a.defragment()
			require.Equal(t, before, read(path))
			require.Equal(t, 2, a.exitCode())
			require.Contains(t, a.output(), path+" was replaced, moved or deleted while in use")
			require.NotContains(t, strings.ToLower(a.output()), "damaged")
			require.Equal(t, before, read(path))
		})
	}
}
