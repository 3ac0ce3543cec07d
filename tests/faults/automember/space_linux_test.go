package automember

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// mount mounts a volume at the member's data directory: a new tmpfs of 64 MiB, or the directory from.
func (m *member) mount(from string) {
	m.t.Helper()
	require.NoError(m.t, os.MkdirAll(m.dir, 0o700))
	var err error
	if from == "" {
		err = syscall.Mount("holdfast-test", m.dir, "tmpfs", 0, "mode=0700,size=64m")
	} else {
		err = syscall.Mount(from, m.dir, "", syscall.MS_BIND, "")
	}
	need.That(m.t, err == nil, "mounting a volume needs root: %v", err)
	m.t.Cleanup(func() { assert.NoError(m.t, syscall.Unmount(m.dir, syscall.MNT_DETACH)) })
}

func TestAVolumeIsMountedLate(t *testing.T) {
	t.Parallel()
	all := newMembers(t, "a", "b", "c").found()
	before, c := all.whole(), all[2]
	for _, m := range all {
		m.stop(syscall.SIGKILL)
	}
	volume, another := c.dir+".volume", c.dir+".another"
	require.NoError(t, os.Rename(c.dir, volume))
	require.NoError(t, os.CopyFS(another, os.DirFS(volume)))
	c.start(all).waits("does not answer and may have data")
	c.mount(volume)
	all[:2].start(all)
	require.Equal(t, before, all.whole())

	untouched := contents(t, another)
	c.mount(another)
	require.Equal(t, 2, c.exitCode())
	require.Equal(t, untouched, contents(t, another))
}

func TestAMemberNamesTheDiskThatCannotHoldItsSnapshot(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"joining", "replica", "lagging voter"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			all := newMembers(t, "a", "b", "c")
			for _, m := range all {
				m.flags = append(m.flags, "--snapshot-count=2", "--snapshot-catchup-entries=1")
			}
			a, small, voters := all[0], all[2], all
			small.mount("")
			switch role {
			case "lagging voter":
				all.found().whole()
				small.stop(syscall.SIGTERM)
			case "replica":
				small.flags, voters = append(small.flags, "--replica"), all[:2]
				fallthrough
			default:
				all[:1].found()
			}
			value := make([]byte, 1<<20)
			rand.Read(value)
			for i := range 24 {
				a.put(fmt.Sprint("large ", i), string(value))
			}
			for _, m := range all[:2] {
				if m.process != nil {
					m.awaitTruncatedLog(a)
				}
			}
			aside := filepath.Join(small.dir, "set-aside-earlier")
			require.NoError(t, os.Mkdir(aside, 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(aside, "data"), make([]byte, 28<<20), 0o600))

			small.start(voters).await("its disk cannot hold the leader's snapshot")
			cause := `low on disk space: .* has \d+ bytes free and needs \d+ to receive .* of \d+ bytes.* delete the old data in ` + aside
			require.Regexp(t, cause, small.output())
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				code, body := framework.Get(t, small.client+"/health")
				require.Equal(c, http.StatusServiceUnavailable, code)
				require.Regexp(c, cause, body)
			}, timeout, poll)
			for _, at := range []*member{a, small} {
				require.EventuallyWithT(t, func(c *assert.CollectT) {
					output, _ := harness.Holdfast(t, "status", "--endpoints", at.client)
					require.Regexp(c, cause, output)
				}, timeout, poll, "at %s", at.name)
			}
			if all[1].process == nil { // another join is not held up
				all[1].start(voters).await("ready to serve client requests")
			}

			require.NoError(t, os.RemoveAll(aside))
			small.await("ready to serve client requests")
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				code, body := framework.Get(t, small.client+"/health")
				require.Equal(c, http.StatusOK, code, body)
			}, timeout, poll)
		})
	}
}

// awaitTruncatedLog writes through another member until m's log has lost its first 30 entries.
func (m *member) awaitTruncatedLog(through *member) {
	require.EventuallyWithT(m.t, func(c *assert.CollectT) {
		through.put("key", "value")
		_, metrics := framework.Get(m.t, m.metrics+"/metrics")
		require.Regexp(c, `(?m)^holdfast_raft_log_begins_index ([3-9]\d|\d{3,})$`, metrics)
	}, timeout, poll)
}
