package undo

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestUndoLastCanBeRepeatedWithLeasedKeys(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		s.put("/app/plain", "1")
		s.put("/app/leased", "1", clientv3.WithLease(s.grant(900)))
		want := s.contents()
		s.put("/other", "1")
		deleted := s.deletePrefix("/")
		app := s.with("--prefix=/app/", "--yes")
		require.Contains(t, app.run(skipped, "undo", "last"),
			fmt.Sprintf("with revision %d and add --include-leased", deleted))
		app.run(failed, "undo", "last")
		s.run(failed, "undo", "last", "--include-leased", "--yes") // it selects more keys than the first run
		app.run(success, "undo", "last", "--include-leased")
		app.run(failed, "undo", "last", "--include-leased")
		require.Equal(t, want, s.contents())
	})
}

func TestUndoLastFinishesAfterInterruptions(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		s.fill("/app/", 2000, 10)
		want := s.contents()
		deleted := s.deletePrefix("/app/")
		for _, key := range []string{"/app/0200", "/app/1000"} {
			written := s.client.Watch(s.ctx(), key, clientv3.WithRev(deleted+1))
			undo := launch.Start(t, s.command("undo", "last", "--yes"), timeout)
			require.NotEmpty(t, (<-written).Events, undo.Output())
			require.NoError(t, undo.Signal(syscall.SIGINT))
			require.Equal(t, failed, undo.ExitCode(t))
		}
		time.Sleep(time.Second) // simulated; a transaction that was on its way could otherwise follow the put
		s.put("/other", "kept")
		want["/other"] = "kept"
		require.Contains(t, s.run(failed, "undo", "last", "--yes"), fmt.Sprintf("with revision %d to finish", deleted))
		s.run(success, "undo", "last", "--prefix=/app/", "--yes")
		require.Contains(t, s.run(failed, "undo", "last", "--yes"), "already an undo")
		require.Equal(t, want, s.contents())
	})
}

func TestKeysThatAreLeftOutAreReported(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		bucket := t.TempDir()
		lease := s.grant(900)
		lock := fmt.Sprintf("/app/lock/%x", lease)
		s.backUp(bucket, func() {
			s.put(lock, "", clientv3.WithLease(lease))
			s.put("/app/moved", "", clientv3.WithLease(lease))
		})
		s.deletePrefix("/app/")
		s.put("/app/moved", "", clientv3.WithLease(s.grant(900)))
		require.Contains(t, s.run(skipped, "backup", "restore", "--from", bucket, "--prefix=/app/"),
			"  skip     "+lock+" (it has or had a lease)\n  skip     /app/moved (it has a new lease;")

		require.Contains(t, s.run(success, "undo", "--prefix=/app/", "--since", s.revision()), "already in that state")
	})
}

func TestAnUndoOfKeysThatNeverExistedFails(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		bucket := t.TempDir()
		s.backUp(bucket, func() {
			s.put("/app/a", "1")
			s.put("/app/a", "2")
		})
		want := s.contents()
		for _, mode := range []string{"--yes", "--dry-run"} {
			for _, s := range []store{s.with(mode), s.with(mode, "--from", bucket)} {
				require.Contains(t, s.run(failed, "undo", "--prefix=/ap/", "--since=2"), "no key matches")
				require.Contains(t, s.run(failed, "undo", "/app/", "--since=2"), "use --prefix")
				s.run(failed, "undo", "3", "--prefix=/ap/")
				s.run(failed, "undo", "last", "--prefix=/ap/")
			}
			restore := s.with(mode, "--from", bucket, "--prefix=/ap/")
			for _, flags := range [][]string{nil, {"--to-prefix=/copy/"}, {"--to-prefix=/app/", "--delete-extra"}} {
				require.Contains(t, restore.with(flags...).run(failed, "backup", "restore"), "no key matches")
			}
		}
		s.compact(s.revision())
		s.run(failed, "undo", "--prefix=/ap/", "--since=3", "--yes")
		require.Equal(t, want, s.contents())
	})
}

// The keys exist neither at the revision nor after the first run, like those of a mistyped prefix.
func TestAnUndoThatOnlyDeletesCanBeRepeated(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		bucket := t.TempDir()
		s.backUp(bucket, func() {
			s.put("/other", "1")
			s.put("/app/new", "1")
		})
		undo := s.with("--since=2", "--yes")
		require.Contains(t, undo.run(success, "undo", "--prefix=/app/"), "Changed 1 key")
		require.Contains(t, undo.run(success, "undo", "--prefix=/app/"), "already in that state")
		undo.run(success, "undo", "/app/new")

		s.put("/later", "1") // only the cluster knows this key
		for range 2 {
			undo.run(success, "undo", "/later", "--from", bucket)
			s.run(success, "backup", "restore", "--from", bucket, "--prefix=/later")
		}
		s.compact(s.put("/other", "2")) // now only the backup knows /app/new
		s.run(success, "backup", "restore", "--from", bucket, "--prefix=/app/", "--revision=2", "--delete-extra")
	})
}
