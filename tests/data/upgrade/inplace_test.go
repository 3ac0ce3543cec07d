package upgrade

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// A directory that the latest release has converted in place opens, whether or not that release has run on it.
func TestADirectoryThatTheReleaseConvertedInPlace(t *testing.T) {
	t.Parallel()
	for name, ran := range map[string]bool{"only converted": false, "killed": true} {
		t.Run(name, func(t *testing.T) {
			c := framework.Etcd(t, framework.Options{})
			compacted := fill(t, c.Client(t))
			want := read(t, c, compacted)
			replaceWith := func(signal syscall.Signal, program string) {
				c.Kill(t, "s1", signal)
				c.Wait(t, "s1")
				c.Redefine("s1", func(p *runner.Process) { p.Path = program })
			}
			released, current := framework.Released(t, "holdfast"), framework.Program(t, "holdfast")
			convert := []string{"migrate", "data-dir", "--from", filepath.Join(c.Data, "s1"), "--in-place"}
			replaceWith(syscall.SIGTERM, released)
			must(t, released, convert...)
			if ran {
				c.Start(t, "s1")
				_, err := c.Client(t).Put(bounded(t), "last", "only in the log")
				require.NoError(t, err)
				want = read(t, c, compacted)
				replaceWith(syscall.SIGKILL, current)
			}
			c.Redefine("s1", func(p *runner.Process) { p.Path = current })
			must(t, current, convert...) // it has nothing left to do
			c.Start(t, "s1")
			require.Equal(t, want, read(t, c, compacted))
		})
	}
}
