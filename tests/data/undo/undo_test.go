package undo

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func standalone(t *testing.T, flags ...string) store {
	t.Helper()
	return newStore(t, framework.Standalone(t, framework.Options{Args: flags}))
}

func TestAnInterruptedUndoCanBeRepeated(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		s.fill("/app/", 2000, 10)
		want, deleted := s.contents(), s.deletePrefix("/app/")
		written := s.client.Watch(s.ctx(), "/app/0200", clientv3.WithRev(deleted+1))
		undo := launch.Start(t, s.command("undo", "last", "--yes"), timeout)
		require.Len(t, (<-written).Events, 1, "watchers see ordinary puts")
		require.NoError(t, undo.Signal(syscall.SIGINT))
		require.Equal(t, failed, undo.ExitCode(t))
		require.Regexp(t, fmt.Sprintf(`interrupted; the undo has changed at least \d+ keys, and has at most \S+ keys left; .* again with revision %d`, deleted), undo.Output())
		require.Less(t, len(s.contents()), len(want))
		s.run(success, "undo", deleted, "--yes")
		require.Equal(t, want, s.contents())
		require.Contains(t, s.run(success, "undo", "last", "--dry-run"), "is another undo of revision")
	})
}

func TestAnUndoThatFillsTheQuota(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{Args: []string{"--quota-backend-bytes=3500000"}})
		s := newStore(t, c)
		s.fill("/app/", 2000, 1000)
		deleted := s.deletePrefix("/app/")
		time.Sleep(time.Second) // simulated; Status counts only what is committed to the file
		keep := fmt.Sprintf("do NOT compact beyond revision %d,", deleted-1)
		require.Regexp(t, "Warning: the undo may need .*"+keep, s.run(success, "undo", deleted, "--dry-run"))
		require.Regexp(t, "database space exceeded; .* alarm disarm.*"+keep, s.run(failed, "undo", deleted, "--yes"))
		s.refuses("nothing was changed: etcdserver: mvcc: database space exceeded", "undo", deleted)

		require.Regexp(t, "only if no `holdfast undo` is unfinished.* for good.* raise --quota", s.run(failed, "status"))
		c.Kill(t, member, syscall.SIGTERM)
		c.Wait(t, member)
		c.Restart(t, member, "--quota-backend-bytes=35000000")
		s.must(s.client.AlarmDisarm(s.ctx(), &clientv3.AlarmMember{}))
		s.run(success, "undo", "last", "--yes")
		require.Len(t, s.contents(), 2000)
	})
}

func TestALargeUndoCanBeTakenBackOnEtcd(t *testing.T) {
	t.Parallel()
	s := newStore(t, framework.Etcd(t, framework.Options{}))
	s.fill("/app/a", 100, 10)
	s.fill("/app/b", 100, 10)
	deleted := s.deletePrefix("/app/")
	output := s.run(success, "undo", deleted, "--yes")
	revisions := fmt.Sprintf("%d-%d", deleted+1, deleted+2)
	require.Contains(t, output, "\n  holdfast undo "+revisions+"\n")
	require.NotContains(t, output, "Warning")
	require.Contains(t, s.run(failed, "undo", fmt.Sprint(deleted, "-", deleted+1), "--yes"), "more than once")
	s.run(success, "undo", revisions, "--yes")
	require.Empty(t, s.contents())
}

func TestOneKey(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		s.put("/app/a", "old")
		then := s.put("/app/ab", "old")
		s.do(clientv3.OpPut("/app/a", "new"), clientv3.OpPut("/app/ab", "new"))
		require.Contains(t, s.run(success, "undo", "/app/a", "--since", then, "--yes"), fmt.Sprintf("Returning /app/a to revision %d.", then))
		require.Equal(t, map[string]string{"/app/a": "old", "/app/ab": "new"}, s.contents())
		for command, code := range map[string]int{"history": failed, "diff": trouble, "undo": failed} {
			require.Contains(t, s.run(code, command, "/app/", "--since", then), "use --prefix", command)
			require.NotContains(t, s.run(success, command, "/app/a", "--since", then), "use --prefix", command)
		}
	})
}

func TestAnUndoSurvivesTheLeader(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		s := newStore(t, c)
		leader, followers := harness.Leader(t, c)
		s.client = c.ClientAt(t, c.ClientURL(followers[0]))
		s.fill("/app/", 2000, 10)
		want, deleted := s.contents(), s.deletePrefix("/app/")
		written := s.client.Watch(s.ctx(), "/app/0200", clientv3.WithRev(deleted+1))
		undo := launch.Start(t, s.command("undo", "last", "--yes"), timeout)
		<-written
		c.Kill(t, leader, syscall.SIGKILL)
		require.Equal(t, success, undo.ExitCode(t), undo.Output())
		require.Contains(t, undo.Output(), "Changed 2,000 keys")
		require.Equal(t, want, s.contents())

		c.Kill(t, followers[1], syscall.SIGKILL)
		require.Contains(t, s.run(failed, "history", "--command-timeout=3s"), "within --command-timeout (3s)")
	})
}

func TestTransactionsFollowTheClustersLimits(t *testing.T) {
	t.Parallel()
	sim.Run(t, "high", func(t *testing.T) {
		s := standalone(t, "--max-txn-ops=1000")
		s.fill("/app/", 1000, 10)
		deleted := s.deletePrefix("/app/")
		require.Contains(t, s.run(success, "undo", deleted, "--yes"), fmt.Sprintf("Changed 1,000 keys in revision %d.", deleted+1))
	})
	sim.Run(t, "low", func(t *testing.T) {
		s := standalone(t, "--max-txn-ops=3", "--max-request-bytes=100000")
		for i := range 20 { // together they exceed the limit of gRPC too
			s.put(fmt.Sprint("/app/", i), strings.Repeat("v", 60_000))
		}
		want := s.contents()
		for size := 100_000; ; size-- {
			if _, err := s.client.Put(s.ctx(), "/app/largest", strings.Repeat("v", size)); err == nil {
				break
			}
		}
		deleted := s.deletePrefix("/app/")
		for _, mode := range []string{"--dry-run", "--yes"} {
			require.Contains(t, s.run(skipped, "undo", deleted, mode), "skip     /app/largest (too large for a")
		}
		require.Equal(t, want, s.contents())
	})
}

func TestTimes(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		first := s.put("/app/a", "first")
		time.Sleep(5 * time.Second) // simulated
		between := time.Now()
		time.Sleep(5 * time.Second)
		deletedAt := time.Now()
		s.deletePrefix("/app/")
		understood := fmt.Sprintf("At %s the cluster was at revision %d.\n", between.Format("2006-01-02 15:04:05 -07:00"), first)
		require.Contains(t, s.run(differs, "diff", "--prefix=/app/", "--since", between.Format(time.RFC3339)), understood)
		listed := s.run(success, "history", "--prefix=/app/", "--since", between.Format(time.RFC3339))
		require.Regexp(t, `CHANGE\n3 .* deleted /app/a\nAt `, listed)
		shown, err := time.ParseInLocation(time.DateTime, strings.Join(strings.Fields(listed)[5:7], " "), time.Local)
		require.NoError(t, err)
		require.WithinDuration(t, deletedAt, shown, 2*time.Second)

		written := fmt.Sprintf("Revision %d was written at 20", first)
		require.Contains(t, s.run(success, "history", "--since", first), written)
		require.Contains(t, s.run(trouble, "diff", "--prefix=/other/", "--since", first), written)
		require.Contains(t, s.run(success, "undo", "--prefix=/app/", "--since", first, "--dry-run"), written)

		require.Contains(t, s.run(failed, "undo", "--prefix=/app/", "--since=2999-01-01", "--yes"), "is in the future")
		require.Contains(t, s.run(success, "undo", "--prefix=/app/", "--since=5s", "--yes"), fmt.Sprintf("the cluster was at revision %d.", first))
		require.Equal(t, map[string]string{"/app/a": "first"}, s.contents())
		s.compact(s.revision())
		require.Contains(t, s.run(trouble, "diff", "--prefix=/app/", "--since=5s"), "is compacted")
	})
}

func TestFromABackup(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s, bucket := standalone(t), t.TempDir()
		s.put("/app/old", "from before the backup")
		backup := launch.Start(t, s.command("backup", "run", "--to", bucket, "--snapshot-interval=2s"), timeout)
		time.Sleep(time.Second) // simulated
		lease := s.grant(900)
		s.put("/app/leased", "", clientv3.WithLease(lease))
		s.put("/app/changed", "1")
		time.Sleep(3 * time.Second)
		before, want := time.Now(), s.contents()
		time.Sleep(3 * time.Second)
		deleted := s.deletePrefix("/app/")
		s.must(s.client.Revoke(s.ctx(), lease))
		last := s.put("/app/changed", "2")
		time.Sleep(time.Second)
		require.NoError(t, backup.Signal(syscall.SIGTERM))
		require.Zero(t, backup.ExitCode(t))
		s.compact(last)
		from := s.with("--from", bucket)
		require.Contains(t, from.run(success, "undo", "last", "--dry-run"), "Revision 6 created /app/changed")
		s.put("/app/old", "after the backup has stopped")
		s.do(clientv3.OpDelete("/app/old"))

		require.Contains(t, from.run(failed, "undo", "last", "--yes"), `"last" is revision 6 in the backup, but revision 8 in the cluster`)
		require.Regexp(t, `CHANGE\n6 +20.* created /app/changed\n5 .* deleted 3 keys under /app/\n4 .*\n3 .* created /app/leased\n`+
			`The list ends here because timeline 1 of the backup begins at revision 2`, from.run(success, "history", "--prefix=/app/"))
		require.Contains(t, from.run(differs, "diff", "--prefix=/app/", "--since", before.Format(time.RFC3339)), "-1\n+2\n")
		require.Contains(t, from.run(failed, "undo", last+1, "--yes"), "is not in the backup")
		require.Contains(t, from.run(skipped, "undo", deleted, "--yes", "--include-leased"),
			"will restore 1 key and skip 2 keys.", "/app/old was deleted again")
		ttl, err := s.client.TimeToLive(s.ctx(), lease, clientv3.WithAttachedKeys())
		require.NoError(t, err)
		require.Equal(t, []any{int64(900), 1}, []any{ttl.GrantedTTL, len(ttl.Keys)})
		require.Contains(t, from.run(success, "undo", "--prefix=/app/", "--since", before.Format(time.RFC3339), "--yes"), "was at revision 4.")
		require.Equal(t, want, s.contents())
		s.compact(s.revision())
		require.Contains(t, from.run(failed, "undo", "last", "--yes"), "the cluster has compacted newer changes")
	})
}

func TestUserOfACertificate(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		audit := filepath.Join(t.TempDir(), "audit.log")
		c := framework.Standalone(t, framework.Options{TLS: true, Args: []string{"--audit-log", audit}})
		s := newStore(t, c)
		s.put("/mine/a", "1")
		want, deleted := s.contents(), s.deletePrefix("/")
		s.addUser()
		harness.EnableAuth(t, s.client, "secret")
		s.client = c.ClientAs(t, "root", c.Endpoints()...)
		s.with(c.TLSFlags(t, "app")...).run(success, "undo", deleted, "--yes")
		require.Equal(t, want, s.contents())
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			logged, _ := os.ReadFile(audit) // empty on failure
			require.Regexp(c, fmt.Sprintf(`"user":"app".*"method":"Txn".*"op":"put","key":"/mine/a".*"revision":%d,"outcome":"ok"`, deleted+1), string(logged))
		}, timeout, time.Second)
	})
}

func TestKeysAndValuesStayText(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		const hostile = "/\x1b]0;title\a\r\n\u202e\u009b/"
		s.do(clientv3.OpPut(hostile+"a", hostile), clientv3.OpPut(hostile+"\xff", "\x00"+hostile))
		for _, output := range []string{
			s.run(success, "history"), s.run(success, "history", "-w", "json"), s.run(differs, "diff", "--since=1"),
			s.run(success, "undo", "last", "--yes"), s.run(failed, "undo", "last", "--prefix", hostile+"none"),
		} {
			require.Contains(t, output, `x1b]0;title`)
			require.Regexp(t, `^[ -~\n\t]*$`, output)
		}
	})
}

func TestBadInputChangesNothing(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		last, missing := s.put("/app/a", "1"), t.TempDir()+"/nope"
		for line, want := range map[string]string{
			"undo":                                "pass either a revision",
			"undo --prefix=/app/":                 "pass either a revision",
			"undo 2 --prefix=/app/ --since=1":     "pass either a revision",
			"undo --since=1":                      "--since needs --prefix",
			"undo --prefix= --since=1":            "--prefix must not be empty",
			"undo 2 3":                            "takes one REVISION",
			"undo 3-2":                            "an ascending list",
			"undo 2-3":                            "revision 3 does not exist yet",
			"diff --since=1 --flatten":            "--flatten needs --file",
			"diff --since=1 --file=a":             "--file excludes",
			"diff --file=" + missing:              missing,
			"undo 0":                              "must be a positive number",
			"undo 10m":                            "for a time, use --prefix with --since",
			"undo 1":                              "revision 1 changed no key",
			"undo 2 --prefix=/other/":             "revision 2 changed no key under /other/",
			"undo 3":                              "revision 3 does not exist yet",
			"undo --prefix=/app/ --since=3":       "revision 3 does not exist yet",
			"undo --prefix=/app/ --since=":        `--since is "": must be a revision`,
			"undo --prefix=/app/ --since=0":       "must be at least 1",
			"undo --prefix=/app/ --since=-5m":     "must be positive",
			"undo 2 --from=":                      "--from is required",
			"undo 2 --from=" + t.TempDir():        "holds no backup",
			"undo 2 --from=" + missing:            missing,
			"undo last --since=1":                 "pass either a revision",
			"undo /app/a --prefix=/a --since=1":   "either a key or --prefix",
			"undo /app/a":                         "for a key, add --since",
			"diff --since=2 --until=1":            "--until is before --since",
			"undo 2 --timeline=1":                 "need --from",
			"history /app/a --prefix=/app/":       "either a key or --prefix",
			"history --limit=-1":                  "must not be negative",
			"history --since=2 --until=1":         "--until is before --since",
			"history --since=3":                   "revision 3 does not exist yet",
			"history -w yaml":                     "yaml",
			"diff --prefix=/app/":                 "--since is required",
			"diff --prefix=/app/ --since=soon":    `--since is "soon"`,
			"diff --prefix=/app/ --since=1 --nix": "unknown flag",
		} {
			var args []any
			for word := range strings.FieldsSeq(line) {
				args = append(args, word)
			}
			if args[0] == "undo" {
				args = append(args, "--yes")
			}
			code := map[bool]int{true: trouble, false: failed}[args[0] == "diff"]
			require.Contains(t, s.run(code, args...), want, line)
		}
		require.Equal(t, last, s.revision())
	})
}
