package undo

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// stdout is run for only the standard output.
func (s store) stdout(code int, args ...string) string {
	s.t.Helper()
	var stdout, stderr strings.Builder
	cmd := s.command(args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	require.Equal(s.t, code, launch.ExitCode(launch.Run(s.ctx(), cmd)), "%v:\n%s", args, &stderr)
	return stdout.String()
}

// file returns the path of a new file.
func (s store) file(text string) string {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), "keys")
	require.NoError(s.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// exported returns the output of an export that has some entries.
func exported(entries string) string {
	return "# Start of export. Import refuses this file if its end is missing.\n" + entries + "# End of export.\n"
}

// under returns the keys that have a prefix, without it, and their values.
func (s store) under(prefix string) map[string]string {
	found := map[string]string{}
	for _, kv := range s.get(prefix, clientv3.WithPrefix()).Kvs {
		found[string(kv.GetKey()[len(prefix):])] = string(kv.GetValue())
	}
	return found
}

// keysAsFiles is a part of TestByRevision. labels is set if the cluster groups the revisions of a command.
func keysAsFiles(t *testing.T, s store, labels bool) {
	exportsAndImportsAnyBytes(t, s)
	importsWhatDiffers(t, s)
	copiesAndMoves(t, s)
	transfersSkipLeases(t, s)
	takesBackALargeMove(t, s, labels)
	if !labels {
		neverTakesBackOnlyTheEnd(t, s)
	}
	followsChanges(t, s)
}

func exportsAndImportsAnyBytes(t *testing.T, s store) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	text := func() string {
		const alphabet = "ab0: #\n\n\r\t'\"\\-\x00\xff"
		data := make([]byte, random.IntN(6))
		for i := range data {
			data[i] = alphabet[random.IntN(len(alphabet))]
		}
		return string(data)
	}
	var ops []clientv3.Op
	for i := range 100 {
		ops = append(ops, clientv3.OpPut(fmt.Sprint("/any/", text(), "/", i), text()))
	}
	at, want := fmt.Sprint("--at=", s.do(ops...)), s.contents()
	for _, format := range []string{"yaml", "json"} {
		s.deletePrefix("/any/")
		s.run(success, "import", s.file(s.stdout(success, "export", "--prefix=/any/", at, "-w", format)), "--yes")
		require.Equal(t, want, s.contents())
	}
	s.run(success, "import", s.file(s.stdout(success, "export", "--prefix=/none/", "--allow-empty")),
		"--prefix=/any/", "--delete-extra", "--yes")
	require.Empty(t, s.under("/any/"))
}

func importsWhatDiffers(t *testing.T, s store) {
	before := s.do(clientv3.OpPut("/i/same", "no"), clientv3.OpPut("/i/old", "1"), clientv3.OpPut("/i/extra", ""))
	require.Equal(t, exported("/i/extra: ''\n/i/old: \"1\"\n/i/same: \"no\"\n"),
		s.stdout(success, "export", "/i/", "--prefix"))
	want, file := s.contents(), s.file("/i/same: no\n/i/old: 1.10\n/i/new: 010\n")
	require.Contains(t, s.run(success, "import", file, "--dry-run"),
		"  create   /i/new\n  update   /i/old\nThe import would create 1 key and update 1 key.\n")
	require.Contains(t, s.run(failed, "import", file), "confirm the import with --yes")
	require.Contains(t, s.run(failed, "import", file, "--prefix=/i/s", "--yes"), `line 2: the key "/i/old" is outside`)
	require.Equal(t, before, s.revision())
	for range 2 {
		s.run(success, "import", file, "--prefix=/i/", "--delete-extra", "--yes")
		require.Equal(t, map[string]string{"same": "no", "old": "1.10", "new": "010"}, s.under("/i/"))
		require.Equal(t, before+1, s.revision(), "it is one transaction, and a repetition none")
	}
	require.Equal(t, before, s.get("/i/same").Kvs[0].GetModRevision())
	s.run(success, "undo", "last", "--yes")
	require.Equal(t, want, s.contents())
}

func copiesAndMoves(t *testing.T, s store) {
	before := s.do(clientv3.OpPut("/from/a", "1"), clientv3.OpPut("/from/ab", "2"), clientv3.OpPut("/to/extra", ""))
	s.run(success, "copy", "/from/a", "/to/a", "--yes")
	require.Equal(t, map[string]string{"a": "1", "extra": ""}, s.under("/to/"))
	s.run(success, "copy", "/from/a", "/to/b", "--prefix", "--yes")
	require.Equal(t, map[string]string{"a": "1", "b": "1", "bb": "2", "extra": ""}, s.under("/to/"))
	want := s.contents()
	require.Contains(t, s.run(success, "move", "/from/", "/to/", "--delete-extra", "--yes"),
		"  delete   /to/extra\n  update   /to/a from /from/a\n  create   /to/ab from /from/ab\n")
	require.Equal(t, before+3, s.revision(), "each is one transaction")
	require.Contains(t, s.run(failed, "move", "/from/", "/to/", "--delete-extra", "--yes"), "no key matches /from/")
	require.Equal(t, map[string]string{"a": "1", "ab": "2"}, s.under("/to/"))
	require.Empty(t, s.under("/from/"))
	s.run(success, "undo", "last", "--yes")
	require.Equal(t, want, s.contents())
}

func transfersSkipLeases(t *testing.T, s store) {
	lease := s.grant(900)
	s.put("/held/lock", "mine", clientv3.WithLease(lease))
	s.put("/held/plain", "")
	require.Equal(t, exported("/held/plain: ''\n"), s.stdout(skipped, "export", "--prefix=/held/"))
	s.run(success, "import", s.file(s.stdout(success, "export", "--prefix=/held/", "--include-leased")), "--yes")
	theirs := s.file("/held/lock: theirs")
	s.run(skipped, "import", theirs, "--yes")
	s.run(skipped, "import", s.file("/held/plain:"), "--prefix=/held/", "--delete-extra", "--yes")
	s.run(skipped, "move", "/held/plain", "/held/lock", "--yes")
	require.Contains(t, s.run(failed, "move", "/held/", "/free/", "--delete-extra", "--yes"), "in one transaction")
	require.Equal(t, map[string]string{"lock": "mine", "plain": ""}, s.under("/held/"))

	dump, err := json.Marshal(s.get("/held/", clientv3.WithPrefix())) // as etcdctl prints it
	require.NoError(t, err)
	s.run(skipped, "move", "/held/", "/free/", "--yes")
	require.Equal(t, map[string]string{"lock": "mine"}, s.under("/held/"))
	s.run(success, "import", theirs, "--yes", "--include-leased")
	s.run(success, "move", "/held/", "/free/", "--yes", "--include-leased")
	require.Equal(t, map[string]string{"lock": "theirs", "plain": ""}, s.under("/free/"))
	require.EqualValues(t, lease, s.get("/free/lock").Kvs[0].GetLease())
	s.run(skipped, "import", s.file(string(dump)), "--yes")
	require.Equal(t, map[string]string{"plain": ""}, s.under("/held/"))
	s.deletePrefix("/free/") // so that no expiry adds a revision later
}

func takesBackALargeMove(t *testing.T, s store, labels bool) {
	s.fill("/large/old/", 300, 10)
	before, want := s.revision(), s.contents()
	require.Contains(t, s.run(failed, "move", "/large/old/", "/large/new/", "--delete-extra", "--yes"),
		"nothing was changed: a move that deletes extra keys must move all keys in one transaction")
	output := s.run(success, "move", "/large/old/", "/large/new/", "--yes")
	require.Len(t, s.under("/large/new/"), 300)
	require.Empty(t, s.under("/large/old/"))
	for revision := s.revision(); revision > before; revision-- {
		require.Len(t, s.get("/large/", clientv3.WithPrefix(), clientv3.WithRev(revision)).Kvs, 300)
	}
	if labels {
		require.Contains(t, s.run(success, "history", "--limit=1"),
			"created 300 keys and deleted 300 keys under /large/ (import, copy or move, in revisions")
		s.run(success, "undo", "last", "--yes")
	} else {
		require.Contains(t, s.run(failed, "undo", "last", "--yes"), "a part of a larger change")
		revisions := fmt.Sprintf("%d-%d", before+1, s.revision())
		require.Contains(t, output, "holdfast undo "+revisions+"\n")
		require.Contains(t, s.run(failed, "undo", before+2, "--yes"), revisions)
		require.Contains(t, s.run(failed, "undo", "--prefix=/large/new/", "--since", before, "--yes"), revisions)
		s.run(failed, "undo", revisions, "--prefix=/large/new/", "--yes")
		want["/large/theirs"] = "kept"
		s.put("/large/theirs", "kept")
		s.run(success, "undo", revisions, "--yes")

		second := s.revision() + 1
		s.run(success, "move", "/large/old/", "/large/new/", "--yes")
		revisions = fmt.Sprintf("%d-%d", second, s.revision())
		require.Contains(t, s.run(failed, "undo", second, "--yes"), "seems to be "+revisions+";")
		s.run(success, "undo", revisions, "--yes")
	}
	require.Equal(t, want, s.contents())
}

func neverTakesBackOnlyTheEnd(t *testing.T, s store) {
	entries := func(prefix string, keys, valueBytes int) string {
		var text strings.Builder
		for i := range keys {
			fmt.Fprintf(&text, "%s%03d: %s\n", prefix, i, strings.Repeat("v", valueBytes))
		}
		return s.file(text.String())
	}
	s.run(success, "import", entries("/end/large/", 4, 400<<10), "--yes")
	require.Contains(t, s.run(failed, "undo", "last", "--yes"), "a part of a larger change")
	s.deletePrefix("/end/")

	s.run(success, "import", entries("/end/resumed/", 200, 1), "--yes") // as an interrupted run leaves it
	s.run(success, "import", entries("/end/resumed/", 220, 1), "--yes")
	require.Contains(t, s.run(failed, "undo", "last", "--yes"), "a part of a larger change")
	s.deletePrefix("/end/")
}

func followsChanges(t *testing.T, s store) {
	before := s.put("/f/a", "")
	follower := launch.Start(t, s.command("history", "--prefix=/f/", "--follow"), timeout)
	follower.Await(t, fmt.Sprint("Following the changes after revision ", before))
	s.put("/f/b", "")
	deleted := s.deletePrefix("/f/")
	s.put("/elsewhere", "")
	s.put("/f/c", "")
	follower.Await(t, "created /f/c")
	require.Equal(t, success, follower.Stop(t))
	require.Regexp(t, `CHANGE\n\d+ +<?\d{4}-.* created /f/b\n.* deleted 2 keys under /f/\n.* created /f/c\n$`,
		follower.Output())

	require.Regexp(t, `CHANGE\n.* deleted 2 keys under /f/\n$`,
		s.stdout(success, "history", "--prefix=/f/", "--deletions", "--limit=1", fmt.Sprint("--since=", before)))
	var change struct{ Revision int64 }
	line := s.stdout(success, "history", "-f", "--deletions", "--limit=1", "-wjson", fmt.Sprint("--since=", before))
	require.NoError(t, json.Unmarshal([]byte(line), &change))
	require.Equal(t, deleted, change.Revision)
}

// transfersRespectPermissions needs the user of addUser, and the key /read/a.
func transfersRespectPermissions(t *testing.T, app store) {
	app.run(success, "import", app.file("/mine/i: 1\n/too/i: 2\n"), "--yes")
	app.run(success, "copy", "/read/", "/mine/copy/", "--yes")
	app.run(success, "move", "/mine/", "/too/moved/", "--yes")
	require.Contains(t, app.stdout(success, "export", "--prefix=/too/"), "/too/moved/copy/a: ")
	want := app.contents()
	require.Contains(t, app.run(failed, "move", "/read/", "/mine/", "--yes"), "permission denied")
	require.Contains(t, app.run(failed, "import", app.file("/mine/i: 1\n/theirs/i: 2\n"), "--yes"), "permission denied")
	require.Contains(t, app.run(failed, "history", "--prefix=/theirs/", "--follow"), "permission denied")
	require.Empty(t, app.stdout(failed, "export", "--prefix=/"))

	var allowed strings.Builder
	for i := range 100 {
		fmt.Fprintf(&allowed, "/mine/%d: 1\n/too/%[1]d: 1\n", i)
	}
	for _, forbidden := range []string{"/read/a", "/theirs/a", "/a"} {
		file := app.file(allowed.String() + forbidden + ": new\n")
		for _, mode := range []string{"--dry-run", "--yes"} {
			require.Regexp(t, `nothing was changed: permission denied: .* "`+forbidden+`"`,
				app.run(failed, "import", file, mode))
		}
	}
	require.Contains(t, app.run(differs, "diff", "--file", app.file("/read/a: new")), "+new")
	require.Contains(t, app.run(failed, "undo", "last", "--prefix=/too/", "--yes"), "taken back only whole")
	require.Equal(t, want, app.contents())
}

func TestAnInterruptedTransferIsFinishedAndTakenBackWhole(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t)
		s.fill("/new/", 2000, 10)
		want, file := s.under("/new/"), s.file(s.stdout(success, "export", "--prefix=/new/"))
		s.run(success, "move", "/new/", "/old/", "--yes")
		for _, args := range [][]string{{"import", file}, {"copy", "/old/", "/new/"}, {"move", "/old/", "/new/"}} {
			s := s.with("--yes")
			before := s.contents()
			written := s.client.Watch(s.ctx(), "/new/0200", clientv3.WithRev(s.revision()+1))
			first := launch.Start(t, s.command(args...), timeout)
			<-written
			require.NoError(t, first.Signal(syscall.SIGINT))
			require.Equal(t, failed, first.ExitCode(t))
			require.Contains(t, first.Output(), "to finish it, run the command again")
			require.Less(t, len(s.under("/new/")), len(want))

			between := map[string]string{"/between": args[0]}
			if args[0] != "move" {
				between["/new/0001"] = "both runs write this key"
			}
			for key, value := range between {
				s.put(key, value)
			}
			s.stdout(success, args...)
			require.Equal(t, want, s.under("/new/"))
			s.run(success, "undo", "last")
			maps.Copy(before, between)
			require.Equal(t, before, s.contents(), args)
			s.deletePrefix("/new/")
		}
	})
}

func TestFollowingOutlastsSilenceARestartAndACompaction(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{})
		s := newStore(t, c)
		first := s.put("/k", "1")
		s.put("/k", "2")
		s.compact(s.put("/k", "3"))
		follower := launch.Start(t, s.command("history", "-f", fmt.Sprint("--since=", first)), timeout)
		follower.Await(t, "may be missing")
		time.Sleep(40 * time.Second) // simulated; longer than --command-timeout
		s.put("/before", "")
		follower.Await(t, "created /before")
		c.Kill(t, member, syscall.SIGKILL)
		c.Start(t, member)
		s.revision() // the client reconnects
		s.put("/after", "")
		follower.Await(t, "created /after")
		require.Equal(t, partial, follower.Stop(t))
		require.Equal(t, 1, strings.Count(follower.Output(), "created /before"))
		require.Regexp(t, `\n\d+ +\d{4}-.* created /after`, follower.Output(), "the cluster knows the time")
	})
}

func TestBadTransfersAreRefusedBeforeTheyConnect(t *testing.T) {
	t.Parallel()
	s := store{t: t, flags: []string{"--endpoints=unix://" + filepath.Join(t.TempDir(), "absent")}}
	huge := s.file("")
	require.NoError(t, os.Truncate(huge, 256<<20+1))
	for want, args := range map[string][]any{
		"the file is empty":             {"import", s.file("")},
		"limit of 256 MiB":              {"import", huge},
		"standard input: the file is":   {"import", "-"},
		"needs a --prefix":              {"import", s.file("{}"), "--delete-extra", "--prefix="},
		"--prefix is required":          {"export"},
		"requires two arguments":        {"copy", "/a"},
		"must not be empty":             {"copy", "", "/b", "--prefix"},
		"run: holdfast move /ab/ /a/":   {"move", "/ab", "/a", "--prefix"},
		"exclude each other":            {"export", "--prefix=/a/", "--include-leased", "--exclude-leased"},
		"--only-missing and":            {"import", "-", "--prefix=/a/", "--only-missing", "--delete-extra"},
		"--add-prefix must not be":      {"import", "-", "--add-prefix="},
		"puts every key outside":        {"import", "-", "--add-prefix=/a/", "--prefix=/b/"},
		"/a/ and /a/b/ overlap":         {"move", "/a/", "/a/b/"},
		"/ab and /a overlap":            {"copy", "/ab", "/a", "--prefix"},
		"/a and /a overlap":             {"move", "/a", "/a"},
		"only one of /a/ and /b":        {"move", "/a/", "/b"},
		"--delete-extra needs prefixes": {"copy", "/a", "/b", "--delete-extra"},
		"neither --until nor --from":    {"history", "--follow", "--until=3"},
	} {
		require.Contains(t, s.run(failed, args...), want)
	}
}

func TestResultsAsJSON(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s, bucket := standalone(t), t.TempDir()
		s.backUp(bucket, func() {
			s.do(clientv3.OpPut("a", "1"), clientv3.OpPut("b", ""))
			s.do(clientv3.OpPut("a", "2"), clientv3.OpDelete("b"))
		})
		require.JSONEq(t, `{"since_revision": 2, "until_revision": 3, "keys": [
			{"key": "YQ==", "then": {"value": "MQ=="}, "now": {"value": "Mg=="}},
			{"key": "Yg==", "then": {"value": ""}, "now": null}]}`, s.stdout(differs, "diff", "--since=2", "-wjson"))
		require.JSONEq(t, `{"since_revision": 3, "until_revision": 3, "keys": []}`,
			s.stdout(success, "diff", "--since=3", "-wjson"))
		require.Equal(t, exported("a: \"1\"\nb: ''\n"),
			s.stdout(success, "export", "--prefix=", "--at=2", "--from", bucket))

		var verdict struct {
			Intact   bool
			Problems []string
			Ranges   []struct{ Keys int }
		}
		verify := func(code int, bucket string) {
			offline := store{t: t}
			output := offline.stdout(code, "backup", "verify", "--from", bucket, "-wjson")
			require.NoError(t, json.Unmarshal([]byte(output), &verdict), output)
		}
		verify(success, bucket)
		require.True(t, verdict.Intact)
		require.Equal(t, []struct{ Keys int }{{1}}, verdict.Ranges)
		require.NoError(t, filepath.WalkDir(bucket, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".snap") {
				return os.Truncate(path, 100)
			}
			return err
		}))
		verify(failed, bucket)
		require.False(t, verdict.Intact)
		require.NotEmpty(t, verdict.Problems)

		s.put("a", "3")
		const keys = `"keys": [{"action": "skip", "key": "YQ==", "reason": "a later revision changed it"},
			{"action": "restore", "key": "Yg=="}], "skipped": 1`
		require.JSONEq(t, `{`+keys+`, "dry_run": true, "changed": 0, "first_revision": 0, "last_revision": 0}`,
			s.stdout(skipped, "undo", "3", "--dry-run", "-wjson"))
		require.JSONEq(t, `{`+keys+`, "dry_run": false, "changed": 1, "first_revision": 5, "last_revision": 5}`,
			s.stdout(skipped, "undo", "3", "--yes", "-wjson"))
	})
}
