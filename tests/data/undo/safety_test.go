package undo

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func aSecondUndoChangesNothing(t *testing.T, s store) {
	for _, keys := range []int{1, 257, 300} {
		prefix := fmt.Sprintf("/twice/%d/", keys)
		s.fill(prefix, keys, 10)
		want := s.contents()
		s.deletePrefix(prefix)
		s.run(success, "undo", "last", "--yes")
		require.Regexp(t, "nothing was changed: .* an undo", s.run(failed, "undo", "last", "--yes"))
		require.Equal(t, want, s.contents())
	}
	empty := s.deletePrefix("/twice/")
	s.fill("/twice/", 129, 10)
	s.run(success, "undo", "--prefix=/twice/", "--since", empty, "--yes")
	require.NotContains(t, s.run(failed, "undo", "last", "--prefix=/", "--yes"), "--since",
		"that would revert more keys than the first undo selected")
}

// A watch of etcd catches up in steps of 1,000 revisions.
func findsTheLastChange(t *testing.T, s store) {
	s.put("/far/key", "")
	far := s.deletePrefix("/far/")
	for i := range 1100 {
		s.put(fmt.Sprint("/many/", i), "")
	}
	last := s.do(clientv3.OpDelete("/many/7"))
	s.put("/elsewhere", "")
	require.Equal(t, 1101, strings.Count(s.run(success, "history", "--prefix=/many/", "--limit=0"), " /many/"))
	for prefix, revision := range map[string]int64{"/many/": last, "/far/": far} {
		require.Contains(t, s.run(success, "undo", "last", "--prefix", prefix, "--yes"),
			fmt.Sprintf("Revision %d deleted", revision))
	}
	s.deletePrefix("/many/")
}

func stepsBackwards(t *testing.T, s store) {
	var states []map[string]string
	for _, ops := range [][]clientv3.Op{
		{clientv3.OpPut("~k", "1")},
		{clientv3.OpPut("~k", "2")},
		{clientv3.OpDelete("~k")},
		{clientv3.OpPut("~k", "3")},
		{clientv3.OpDelete("~", clientv3.WithFromKey()), clientv3.OpPut("~k", "4")},
		{clientv3.OpPut("~k", "5"), clientv3.OpDelete("~", clientv3.WithFromKey())},
	} {
		states = append(states, s.contents())
		s.do(ops...)
	}
	revision := s.revision()
	for _, want := range slices.Backward(states) {
		s.run(success, "undo", revision, "--yes")
		require.Equal(t, want, s.contents())
		revision--
	}
}

func TestAnUndoIsOneChange(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		s := newStore(t, c)
		s.fill("/app/", 2000, 10)
		deleted := s.deletePrefix("/app/")
		written := s.client.Watch(s.ctx(), "/app/0200", clientv3.WithRev(deleted+1))
		undo := launch.Start(t, s.command("undo", "last", "--yes"), timeout)
		<-written
		between := s.put("/app/between", "kept")
		require.Contains(t, s.run(success, "history"), "(undo of revision", "it is listed while it runs")
		require.Equal(t, success, undo.ExitCode(t))
		last := s.revision()
		require.Less(t, between, last)
		require.Contains(t, undo.Output(), fmt.Sprintf("To take all of that back, undo revision %d.", last))

		for _, name := range c.Processes() {
			c.Kill(t, name, syscall.SIGTERM)
			c.Wait(t, name)
			c.Start(t, name)
		}
		older := fmt.Sprintf(`%d .* created /app/between\n%d .* deleted 2,000 keys`, between, deleted)
		require.Regexp(t, fmt.Sprintf(`CHANGE\n%d .* 20 kB  created 2,000 keys under /app/ `+
			`\(undo of revision %d, in revisions %d to %[1]d\)\n`,
			last, deleted, deleted+1)+older, s.run(success, "history"))
		require.Regexp(t, `CHANGE\n`+older, s.run(success, "history", "--until", between))
		require.Contains(t, s.run(success, "history", "--since", deleted, "--until", deleted+1),
			fmt.Sprintf("To see it, pass --until %d.", last))
		require.Regexp(t, `(?s)is itself an undo.*would delete 2,000 keys`, s.run(success, "undo", "last", "--dry-run"))
		s.run(success, "undo", deleted+1, "--yes")
		require.Equal(t, map[string]string{"/app/between": "kept"}, s.contents())

		s.compact(last + 1)
		require.Contains(t, s.run(success, "history"), "(part of an undo")
		require.Contains(t, s.run(failed, "undo", s.revision(), "--yes"), "cannot be taken back whole")
	})
}

func TestALockKeepsItsHolder(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		mutex := func() *concurrency.Mutex {
			session, err := concurrency.NewSession(s.client)
			require.NoError(t, err)
			t.Cleanup(session.Orphan)
			return concurrency.NewMutex(session, "/app/lock")
		}
		first, second := mutex(), mutex()
		require.NoError(t, first.Lock(s.ctx()))
		then := s.put("/app/config", "good")
		require.NoError(t, first.Unlock(s.ctx()))
		s.run(skipped, "undo", s.revision(), "--yes")
		require.NoError(t, second.TryLock(s.ctx()))
		s.run(skipped, "undo", s.revision(), "--yes")
		s.put("/app/config", "bad")
		require.Contains(t, s.run(skipped, "undo", "--prefix=/app/", "--since", then, "--yes"), "add --include-leased")
		require.Equal(t, map[string]string{"/app/config": "good", second.Key(): ""}, s.contents())
		require.Contains(t, s.run(success, "undo", "--prefix=/app/", "--since", then, "--include-leased", "--dry-run"),
			"changes 1 key with a live lease")
	})
}

func TestATimeBeforeTheStart(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s, bucket := standalone(t), t.TempDir()
		time.Sleep(time.Minute) // simulated
		s.backUp(bucket, func() { s.put("/app/a", "1") })
		for _, s := range []store{s, s.with("--from", bucket)} {
			for _, since := range []string{time.Now().Add(time.Hour).Format("15:04"), "1h", "1999-01-01"} {
				require.Regexp(t, "is before the (cluster's start|backup's first)",
					s.run(failed, "undo", "--prefix=/app/", "--since", since, "--yes"))
				s.run(trouble, "diff", "--since", since)
				require.Contains(t, s.run(success, "history", "--since", since), "created /app/a")
			}
		}
		require.Contains(t, s.run(success, "undo", "--prefix=/app/", "--since=30s", "--yes"), "delete   /app/a")
	})
}

func TestAListedTimeIncludesItsChange(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s, bucket := standalone(t), t.TempDir()
		s.backUp(bucket, func() {
			for _, values := range [][]string{{"early", "earlier", "good"}, {"bad"}} {
				time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(2 * time.Second))) // simulated
				for _, value := range values {
					time.Sleep(100 * time.Millisecond)
					s.put("/k", value)
				}
			}
		})
		listed := func(s store, format string, row int) string {
			return regexp.MustCompile(`\d+-\d+-\d+[ T][\d:.Z]+`).FindAllString(s.run(success, "history", "-w",
				format), -1)[row]
		}
		for _, s := range []store{s, s.with("--from", bucket)} {
			for _, format := range []string{"table", "json"} {
				good := listed(s, format, 1)
				require.Contains(t, s.run(success, "undo", "/k", "--since", good, "--dry-run"),
					"Returning /k to revision 4.")
				require.Contains(t, s.run(differs, "diff", "--since", good), "-good\n+bad\n")
				require.Contains(t, s.run(success, "history", "--until", good), "CHANGE\n4 ")
			}
			require.Contains(t, s.run(success, "undo", "/k", "--since", listed(s, "table", 1), "--dry-run"),
				"includes revisions 2 to 4")
			require.Contains(t, s.run(failed, "undo", "/k", "--since", listed(s, "table", 0), "--yes"),
				"pass --since 4")
		}
		require.Contains(t, s.run(failed, "undo", "/k", "--since", listed(s, "json", 2), "--yes"), "is uncertain")
	})
}

// onBoth runs a test on one member of Holdfast and of etcd.
func onBoth(t *testing.T, options framework.Options, test func(*testing.T, *framework.Cluster)) {
	t.Parallel()
	sim.Run(t, "holdfast", func(t *testing.T) { test(t, framework.Standalone(t, options)) })
	sim.RunIf(t, false, "etcd", func(t *testing.T) { test(t, framework.Etcd(t, options)) })
}

func TestABackupOfAnAbandonedHistory(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s, bucket := newStore(t, c), t.TempDir()
		shared := s.put("/app/shared", "1")
		restore := s.snapshot(c)
		s.backUp(bucket, func() {
			s.put("/app/abandoned", "1")
			s.do(clientv3.OpDelete("/app/abandoned"))
		})
		from := s.with("--from", bucket)
		restore()
		for _, next := range []func(){
			func() {},
			func() { s.put("/other", "1"); s.put("/other", "2") },
			func() { s.compact(s.revision()) },
			func() { s.compact(s.put("/other", "3")) },
		} {
			next()
			for _, what := range []string{"last", "4", "--since=3"} {
				require.Contains(t, from.run(failed, "undo", what, "--prefix=/app/", "--yes"), "cannot prove")
			}
			require.Contains(t, from.run(differs, "diff", "--since=3"), "Warning: cannot prove")
		}
		s.deletePrefix("/")
		from.run(success, "undo", "--prefix=/app/", "--since", shared, "--yes")
		require.Equal(t, map[string]string{"/app/shared": "1"}, s.contents())
		require.Contains(t, from.run(failed, "history", "--since=5"), "ends at revision 4")
		require.Contains(t, from.run(success, "history", "--since=4"), "ends at revision 4")
	})
}

func TestAKilledCommandLeavesNoFile(t *testing.T) {
	t.Parallel()
	s, bucket, temp := standalone(t), t.TempDir(), t.TempDir()
	key := filepath.Join(t.TempDir(), "key")
	store{t: t}.run(success, "backup", "keygen", "--output", key)
	s.backUp(bucket, func() { s.fill("/app/", 300, 1000) }, "--encryption-key-file", key) // more than a pipe holds
	diff := s.command("diff", "--since=1", "--from", bucket, "--encryption-key-file", key, "--temp-dir", temp)
	output, err := diff.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, diff.Start())
	s.must(output.Read(make([]byte, 1)))
	require.NoError(t, output.Close())
	require.ErrorContains(t, diff.Wait(), "broken pipe")
	left, err := os.ReadDir(temp)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestABackupOfAnotherCluster(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s, bucket := newStore(t, c), t.TempDir()
		s.backUp(bucket, func() { s.put("/other", "old") })
		c.Kill(t, member, syscall.SIGKILL)
		require.NoError(t, os.RemoveAll(filepath.Join(c.Data, member)))
		c.Start(t, member) // it has the same ID
		s.revision()       // the client reconnects
		s.put("/other", "new")
		s.put("/app/a", "1")
		for _, since := range []int{1, 2} { // neither had a key under /app/ then
			output := s.run(failed, "undo", "--prefix=/app/", "--since", since, "--from", bucket, "--yes")
			require.Contains(t, output, "cannot prove")
		}
	})
}

// The compaction has removed the value by which the first undo could be recognized.
func TestASecondUndoAfterACompaction(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s := newStore(t, c)
		s.put("/app/changed", "good")
		for _, key := range []string{"/app/changed", "/app/created"} {
			want := s.contents()
			mistake := s.put(key, "bad")
			s.run(success, "undo", mistake, "--yes")
			s.compact(mistake)
			require.Regexp(t, "nothing was changed: .* an undo", s.run(failed, "undo", "last", "--yes"))
			require.Equal(t, want, s.contents())
		}
	})
}

func TestASecondUndoAfterOneFromABackup(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s, bucket := newStore(t, c), t.TempDir()
		s.fill("/app/", 2, 1)
		s.backUp(bucket, func() { s.deletePrefix("/app/") })
		s.compact(s.revision())
		s.run(success, "undo", "last", "--from", bucket, "--yes")
		require.Contains(t, s.run(failed, "undo", "last", "--yes"), "an undo")
	})
}

// A data directory that is put back from a copy keeps its generation.
func TestABackupFromBeforeARollback(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{})
		s, bucket := newStore(t, c), t.TempDir()
		dir, saved := filepath.Join(c.Data, member), t.TempDir()
		copyStopped := func(from, to string) {
			c.Kill(t, member, syscall.SIGTERM)
			c.Wait(t, member)
			require.NoError(t, errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))))
			c.Start(t, member)
			s.revision() // the client reconnects
		}
		copyStopped(dir, saved)
		s.backUp(bucket, func() { s.put("/abandoned", "1"); s.deletePrefix("/") })
		copyStopped(saved, dir)
		for range 4 {
			s.compact(s.put("/real", "1"))
			require.Contains(t, s.run(failed, "undo", 3, "--from", bucket, "--yes"), "cannot prove")
		}
	})
}
