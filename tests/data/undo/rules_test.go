package undo

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// followsTheFourRules is a part of TestByRevision. The rules are in docs/keys-as-files.md.
func followsTheFourRules(t *testing.T, s store, labels bool) {
	takesBackAMoveOnlyWhole(t, s, labels)
	deletesOnlyWhatWasMeant(t, s)
	predictsARefusal(t, s)
	makesNoLockPermanent(t, s)
	advisesAFormThatWorks(t, s)
}

// refuses requires that a command and its dry run fail with a text, and change nothing.
func (s store) refuses(text string, args ...any) {
	s.t.Helper()
	before := s.revision()
	for _, mode := range []string{"--dry-run", "--yes"} {
		require.Contains(s.t, s.with(mode).run(failed, args...), text)
	}
	require.Equal(s.t, before, s.revision())
}

// dump returns the path of a file with the output of "etcdctl get -w json".
func (s store) dump(prefix string, options ...clientv3.OpOption) string {
	s.t.Helper()
	text, err := json.Marshal(s.get(prefix, append(options, clientv3.WithPrefix())...))
	require.NoError(s.t, err)
	return s.file(string(text))
}

func takesBackAMoveOnlyWhole(t *testing.T, s store, labels bool) {
	before := s.do(
		clientv3.OpPut("/w/old/a", "same"), clientv3.OpPut("/w/old/b", "same"),
		clientv3.OpPut("/w/new/b", "replaced"), clientv3.OpPut("/w/new/extra", "same"),
	)
	want := s.contents()
	s.run(success, "move", "/w/old/", "/w/new/", "--delete-extra", "--yes")
	moved := s.revision()
	advice := fmt.Sprintf(`taken back only whole; take it back with "holdfast undo %d"`, moved)
	s.refuses(advice, "undo", "last", "--prefix=/w/new/")
	s.refuses(advice, "undo", moved, "--prefix=/w/old/")
	s.refuses(advice, "undo", "--prefix=/w/new/", "--since", before)
	s.refuses(advice, "undo", "/w/new/a", "--since", before)
	s.run(success, "undo", "--prefix=/w/", "--since", before, "--dry-run")
	s.run(success, "undo", moved, "--prefix=/w/", "--yes")
	require.Equal(t, want, s.contents())
	if labels { // the undo is no move of its own
		s.run(success, "undo", "--prefix=/w/old/", "--since", before-1, "--dry-run")
	}

	s.run(success, "move", "/w/old/", "/w/new/", "--yes")
	moved = s.revision()
	s.put("/w/old/a", "newer")
	require.Contains(t, s.run(skipped, "undo", moved, "--yes"), "skip     /w/new/a (it was moved here")
	want["/w/old/a"], want["/w/new/a"] = "newer", "same"
	require.Equal(t, want, s.contents())
}

func deletesOnlyWhatWasMeant(t *testing.T, s store) {
	before := s.put("/d/app/a", "1")
	s.put("/d/apple/config", "1")
	last := s.put("/d/app/z", "1")
	require.Empty(t, s.stdout(failed, "export", "--prefix=/d/ap/"))
	require.Equal(t, "{}\n", s.stdout(success, "export", "--prefix=/d/ap/", "--allow-empty"))

	var creations strings.Builder
	for i := range 12 {
		fmt.Fprintf(&creations, "/d/app/b%d: 1\n", i)
	}
	file := s.file(creations.String())
	const neighbour = `would also delete "/d/apple/config", which is outside "/d/app/"`
	s.refuses(neighbour, "import", file, "--prefix=/d/app", "--delete-extra")
	s.refuses(neighbour, "import", s.file("/a: 1"), "--add-prefix=/d/app", "--delete-extra")
	s.refuses(neighbour, "copy", "/w/old", "/d/app", "--prefix", "--delete-extra")
	s.refuses(neighbour, "undo", "--prefix=/d/app", "--since", before)
	s.run(success, "import", s.file("/d/apple/new: 1"), "--prefix=/d/app", "--delete-extra", "--dry-run")
	require.Regexp(t, `^  delete   /d/app/a\n  delete   /d/app/z\n(  create .*\n){10}  and 2 more keys`,
		s.run(failed, "import", file, "--prefix=/d/app/", "--delete-extra"))

	exact := s.with("--prefix=/d/app/", "--delete-extra")
	exact.refuses("etcdctl has left out keys", "import", s.dump("/d/app/", clientv3.WithMinModRev(last)))
	exact.refuses("the file has no keys", "import", s.dump("/d/ap/"))
	exact.run(success, "import", s.dump("/d/app/"), "--yes")
}

func predictsARefusal(t *testing.T, s store) {
	s.fill("/r/old/", 65, 1)
	s.refuses("must move all keys in one transaction", "move", "/r/old/", "/r/new/", "--delete-extra")
	s.deletePrefix("/r/old/0064")
	large := s.file("/r/large: " + strings.Repeat("v", 1600<<10) + "\n/r/small: 1")
	for _, mode := range []string{"--dry-run", "--yes"} {
		s.run(success, "move", "/r/old/", "/r/new/", "--delete-extra", mode)
		require.Contains(t, s.run(skipped, "import", large, mode), "skip     /r/large (too large")
	}
	require.Len(t, s.under("/r/"), 65)
}

func makesNoLockPermanent(t *testing.T, s store) {
	lease := s.grant(900)
	s.put("/k/lock", "mine", clientv3.WithLease(lease))
	s.put("/k2/plain", "1")
	require.Empty(t, s.stdout(failed, "export", "--prefix=/k/", "--exclude-leased"))
	s.refuses("would only delete keys", "copy", "/k/", "/k2/", "--delete-extra", "--exclude-leased")
	s.run(skipped, "move", "/k2/plain", "/k/lock", "--include-leased", "--yes")
	require.EqualValues(t, lease, s.get("/k/lock").Kvs[0].GetLease())

	files := []string{
		s.dump("/k/"),
		s.file(s.stdout(success, "export", "--prefix=/k/", "--include-leased")),
		s.file(s.stdout(success, "export", "--prefix=/k/", "--include-leased", "-wjson")),
		s.file(`[{"key": "/k/lock", "flags": 3304740253564472344, "value": ""}]`),
	}
	s.deletePrefix("/k/")
	for _, file := range files {
		require.Contains(t, s.run(skipped, "import", file, "--yes", "--include-leased"), "would never expire")
		s.run(skipped, "import", file, "--yes")
		s.run(success, "import", file, "--yes", "--exclude-leased")
	}
	require.Empty(t, s.under("/k/"))
}

func advisesAFormThatWorks(t *testing.T, s store) {
	s.put("/bot/texts/a", "1")
	s.refuses("run: holdfast move /bot/texts/ /bot/text/\n", "move", "/bot/texts", "/bot/text")
	s.run(success, "move", "/bot/texts/", "/bot/text/", "--yes")
	require.Equal(t, map[string]string{"text/a": "1"}, s.under("/bot/"))
}

func TestARestoreFollowsTheRules(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s, bucket := standalone(t), t.TempDir()
		s.backUp(bucket, func() {
			s.put("/app/config", "1")
			s.put("/app/leader", "node1", clientv3.WithLease(s.grant(900))) // as Patroni names its lock
		})
		s.deletePrefix("/app/")
		restore := s.with("--from", bucket, "--prefix=/app/")
		restore.run(skipped, "backup", "restore")
		restore.run(skipped, "backup", "restore", "--to-prefix=/copy/")
		restore.run(success, "backup", "restore", "--exclude-leased")
		restore.refuses(`would become "/copyconfig"`, "backup", "restore", "--to-prefix=/copy", "--delete-extra")
		require.Equal(t, map[string]string{"/app/config": "1", "/copy/config": "1"}, s.contents())

		s.run(success, "move", "/copy/config", "/app/moved", "--yes")
		restore.refuses("taken back only whole", "backup", "restore", "--delete-extra")
		s.put("/apple/config", "1")
		s.refuses("would also delete", "backup", "restore", "--from", bucket, "--prefix=/app", "--delete-extra")
	})
}

func TestAnUndoKeepsWhatALaterMoveHasWritten(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s := newStore(t, c)
		s.fill("/old/", 2, 1)
		want := s.contents()
		s.run(success, "copy", "/old/", "/new/", "--delete-extra", "--yes")
		copied := s.revision()
		s.run(success, "move", "/old/", "/new/", "--yes")
		moved := s.revision()
		advice := fmt.Sprintf(`take it back with "holdfast undo %d"`, moved)
		s.refuses(advice, "undo", copied)
		s.fill("/new/", 2, 1)
		s.refuses(advice, "undo", copied, "--prefix=/new/")
		s.run(success, "undo", moved, "--yes")
		s.run(success, "undo", copied, "--yes")
		require.Equal(t, want, s.contents())
	})
}

func TestLaterPutsDoNotHideAMove(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s := newStore(t, c)
		s.put("/old/a", "1")
		before := s.put("/old/b", "2")
		s.run(success, "move", "/old/", "/new/", "--yes")
		moved := s.revision()
		s.put("/new/a", "9")
		s.put("/new/b", "2")
		s.refuses("taken back only whole", "undo", "--prefix=/new/", "--since", before)
		s.refuses("taken back only whole", "undo", "/new/a", "--since", before)
		s.run(success, "undo", "--prefix=/new/", "--since", moved, "--dry-run")
		s.run(success, "undo", "--prefix=/", "--since", before, "--dry-run")

		s.deletePrefix("/new/")
		s.put("/new/a", "another key")
		s.run(success, "undo", "--prefix=/new/", "--since", before, "--yes")
	})
}

func TestAPrefixThatLacksItsSlashIsRefused(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s := newStore(t, c)
		s.put("/app/a", "1")
		s.put("/apple/config", "3")
		const advice = "; end both prefixes with a slash"
		for _, name := range []string{"copy", "move"} {
			s.refuses(`would become "/svcle/config"`+advice, name, "/app", "/svc", "--prefix")
			s.refuses(`would become "/svca"`+advice, name, "/app/", "/svc", "--prefix")
			s.refuses(`would become "/svc//config"`+advice, name, "/apple", "/svc/", "--prefix")
		}
		s.run(success, "move", "/app/", "/svc-", "--prefix", "--yes")
		s.run(success, "move", "/app", "/svc", "--prefix", "--yes")
		require.Equal(t, map[string]string{"/svc-a": "1", "/svcle/config": "3"}, s.contents())
	})
}
