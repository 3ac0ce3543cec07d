package migrate

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// rollback saves the state of a single member, and returns a function that makes a data directory with it.
type rollback func(t *testing.T, s *side) func(dir string)

func wiped(*testing.T, *side) func(string) { return nil }

func oldDisk(t *testing.T, s *side) func(string) {
	t.Helper()
	saved := t.TempDir()
	s.Kill(t, "s1", syscall.SIGKILL)
	require.NoError(t, os.CopyFS(saved, os.DirFS(filepath.Join(s.Data, "s1"))))
	s.Start(t, "s1")
	return func(dir string) { require.NoError(t, os.CopyFS(dir, os.DirFS(saved))) }
}

// restoredBy restores a snapshot under the same cluster ID.
func restoredBy(program string, flags ...string) rollback {
	return func(t *testing.T, s *side) func(string) {
		t.Helper()
		file := s.save(t)
		return func(dir string) {
			startProgram(t, program, append([]string{
				"snapshot", "restore", file, "--data-dir", dir, "--name=s1", "--initial-cluster-token=holdfast-tests",
				"--initial-cluster=s1=" + s.PeerURL("s1"), "--initial-advertise-peer-urls=" + s.PeerURL("s1"),
			}, flags...)...).succeeds(t)
		}
	}
}

// The source returns to an earlier state and passes the target's revision again, with the same last write.
func TestAnotherHistoryIsRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rollback rollback
		// paused keeps the command alive meanwhile. erased deletes the new keys, so that a compaction leaves no trace.
		simulated, etcd, migration, paused, compacted, erased bool
	}{
		"restored under a migration": {rollback: restoredBy("holdfast", "--bump-revision=0"), migration: true},
		"wiped":                      {rollback: wiped, simulated: true},
		"wiped during a pause":       {rollback: wiped, simulated: true, paused: true, compacted: true, erased: true},
		"old disk":                   {rollback: oldDisk, simulated: true},
		"old disk during a pause":    {rollback: oldDisk, simulated: true, paused: true},
		"old disk, compacted":        {rollback: oldDisk, simulated: true, compacted: true},
		"etcd restored":              {rollback: restoredBy("etcdutl"), etcd: true, paused: true},
		"etcd restored, compacted":   {rollback: restoredBy("etcdutl"), etcd: true, compacted: true, erased: true},
		"etcd bumped": {
			rollback: restoredBy("etcdutl", "--bump-revision=1000", "--mark-compacted"),
			etcd:     true,
		},
		"etcd wiped, no trace": {rollback: wiped, etcd: true, compacted: true, erased: true},
		"etcd wiped":           {rollback: wiped, etcd: true, compacted: true},
	} {
		sim.RunIf(t, c.simulated, name, func(t *testing.T) {
			var source *side
			if c.etcd {
				source = startEtcd(t, framework.Options{})
			} else {
				source = member(t)
			}
			m := between(source, member(t))
			start := m.standby
			if c.migration {
				start = m.start
			}
			const writes = 20
			for range writes {
				source.put(t, "base", "", 0)
			}
			create := c.rollback(t, source)
			source.put(t, "lost", "", 0)
			last := source.put(t, "new/same", "", 0)
			run := start(t, "run")
			run.Await(t, "following the source")
			good := source.keys(t, 0)
			if c.paused {
				require.NoError(t, run.Signal(syscall.SIGSTOP))
			} else {
				run.stop(t)
			}

			source.replaceData(t, create)
			for revision := source.revision(t); revision < last-1; {
				revision = source.put(t, fmt.Sprint("new/", revision), "", 0)
			}
			source.put(t, "new/same", "", 0)
			if c.erased {
				for range writes / 2 { // the repeats add only Raft entries
					source.deletePrefix(t, "new/")
				}
			}
			if revision := source.put(t, "next", "", 0); c.compacted {
				source.compact(t, revision)
			}
			if c.paused {
				require.NoError(t, run.Signal(syscall.SIGCONT))
			} else {
				run = start(t, "run")
			}
			run.fails(t, "keeps its data")
			r, code := m.status(t)
			require.Equal(t, "refused", r.Phase)
			require.Equal(t, 1, code)

			source.deletePrefix(t, "new/")
			source.compact(t, source.put(t, "next", "", 0))
			start(t, "run").fails(t, "keeps its data")
			if c.migration {
				start(t, "cutover").fails(t, "keeps its data")
			} else {
				m.target.verdict(t).fails(t, "restored or wiped")
				start(t, "promote", "--yes").fails(t, "keeps its data", "add --force")
				start(t, "promote", "--yes", "--force").succeeds(t)
				m.requireWritable(t, false, true)
			}
			require.Equal(t, good, m.target.keys(t, 0))
		})
	}
}

func TestAnOldPrimaryReturnsWithAnotherHistory(t *testing.T) {
	t.Parallel()
	for name, save := range map[string]rollback{"old disk": oldDisk, "wiped": wiped} {
		sim.Run(t, name, func(t *testing.T) {
			m := between(member(t), member(t))
			m.source.put(t, "base", "", 0)
			create := save(t, m.source)
			m.source.put(t, "good", "", 0)
			m.runStandby(t).stop(t)
			startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
			m.source.replaceData(t, create)
			for i := range 3 {
				m.source.put(t, fmt.Sprint("new", i), "", 0)
			}
			m.standby(t, "run").Await(t, "the old primary is fenced")
			m.requireWritable(t, false, true)
			m.standby(t, "lost").fails(t, "earlier writes may differ")
		})
	}
}
