package undo

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Everything that works by revision works on each kind of cluster.
func TestByRevision(t *testing.T) {
	t.Parallel()
	options := framework.Options{}
	previous := framework.Options{Build: framework.Released}
	for name, kind := range map[string]struct {
		start      func(testing.TB, framework.Options) *framework.Cluster
		options    framework.Options
		knowsTimes bool
	}{
		"standalone": {framework.Standalone, options, true}, "split": {framework.Split, options, true},
		"etcd":             {framework.Etcd, options, false},
		"previous release": {framework.Standalone, previous, true},
	} {
		sim.RunIf(t, kind.knowsTimes && kind.options.Build == nil, name, func(t *testing.T) {
			c := kind.start(t, kind.options)
			s := newStore(t, c)
			worksByRevision(t, s, kind.knowsTimes)
			respectsPermissions(t, c, s)
		})
	}
}

func worksByRevision(t *testing.T, s store, knowsTimes bool) {
	listsAndPages(t, s)
	revertsARevision(t, s)
	restoresAPrefix(t, s)
	followsTheRulesOfLeases(t, s)
	aSecondUndoChangesNothing(t, s)
	stepsBackwards(t, s)
	noticesAMistypedKey(t, s)
	keysAsFiles(t, s, knowsTimes)
	followsTheFourRules(t, s, knowsTimes)
	keepsConfigurationInAFile(t, s)
	if !knowsTimes {
		findsTheLastChange(t, s)
		require.Contains(t, s.run(failed, "undo", "--prefix=/app/", "--since=10m", "--yes"), "does not record times")
		require.Regexp(t, `\n\d+ +unknown `, s.run(success, "history"))
	}
	stopsAtACompaction(t, s)
}

func noticesAMistypedKey(t *testing.T, s store) {
	before := s.put("/typed/old", "")
	s.put("/typed/gone", "")
	now := s.do(clientv3.OpDelete("/typed/gone"))
	for _, mistyped := range []string{"/typed/", "--prefix=/tiped/"} {
		require.Contains(t, s.run(failed, "history", mistyped), "no key matches")
		require.Contains(t, s.run(trouble, "diff", mistyped, "--since", before), "no key matches")
	}
	for _, key := range []string{"/typed/old", "/typed/gone"} {
		require.Contains(t, s.run(success, "history", key, "--since", now), "No changes.")
		s.run(success, "diff", key, "--since", before)
	}
}

func listsAndPages(t *testing.T, s store) {
	require.Equal(t, "No changes.\n", s.run(success, "history"))
	s.put("/app/config", "one")
	s.put("/app/config", "three")
	s.put("/other", "")
	s.do(clientv3.OpPut("/app/key-1", "a"), clientv3.OpPut("/app/key-2", "b"), clientv3.OpDelete("/app/config"))
	s.deletePrefix("/app/")
	require.Regexp(t, `^REVISION +TIME +SIZE +CHANGE
6 .* -  deleted 2 keys under /app/
5 .* 2 B  created 2 keys and deleted 1 key under /app/
There are older changes. For the next page, add --until 3.
$`, s.run(success, "history", "--prefix", "/app/", "--limit=2"))
	require.Regexp(t, `CHANGE\n3 .* 5 B  updated /app/config\n2 .* 3 B  created /app/config\n$`,
		s.run(success, "history", "--prefix", "/app/", "--limit=2", "--until=3"))

	type change struct {
		Revision, Updated, Deleted int64
		Key                        []byte
	}
	var page struct {
		Changes []change
		Next    int64 `json:"next_revision"`
	}
	require.NoError(t, json.Unmarshal([]byte(s.run(success, "history", "/app/config", "--limit=2", "-w", "json")), &page))
	require.Equal(t, []change{{5, 0, 1, []byte("/app/config")}, {3, 1, 0, []byte("/app/config")}}, page.Changes)
	require.EqualValues(t, 2, page.Next)
}

func revertsARevision(t *testing.T, s store) {
	s.fill("/app/", 300, 10)
	want, deleted := s.contents(), s.deletePrefix("/app/")
	s.put("/app/0001", "newer")
	s.put("/app/0002", "newer, and deleted again")
	last := s.do(clientv3.OpDelete("/app/0002"))
	want["/app/0001"] = "newer"

	require.Contains(t, s.run(skipped, "undo", deleted, "--dry-run"),
		"  restore  /app/0299\nThe undo would restore 299 keys and skip 1 key.\n")
	require.Contains(t, s.run(failed, "undo", deleted), "confirm the undo with --yes")
	require.Equal(t, last, s.revision())
	for range 2 {
		require.Contains(t, s.run(skipped, "undo", deleted, "--yes"),
			"  skip     /app/0001 (a later revision changed it)\n")
		require.Equal(t, want, s.contents())
		require.Equal(t, last+3, s.revision(), "299 keys need three transactions, and a repetition none")
	}

	mixed := s.do(clientv3.OpPut("/a", "new"), clientv3.OpPut("/app/0003", "changed"), clientv3.OpDelete("/other"))
	changed := s.contents()
	require.Contains(t, s.run(success, "undo", mixed, "--yes"), fmt.Sprintf("Changed 3 keys in revision %d.", mixed+1))
	require.Equal(t, want, s.contents())
	s.run(success, "undo", mixed+1, "--yes")
	require.Equal(t, changed, s.contents(), "an undo can be undone")
}

func restoresAPrefix(t *testing.T, s store) {
	s.put("/p/deleted", "gone")
	s.put("/p/same", "")
	then := s.put("/p/json", `{"a":1,"b":2}`)
	note := regexp.MustCompile(fmt.Sprintf(`Revision %d was written at .*\n$`, then)) // only where times are recorded
	diff := func(code int) string {
		return note.ReplaceAllString(s.run(code, "diff", "--prefix=/p/", "--since", then), "")
	}
	want := s.contents()
	require.Empty(t, diff(success))
	s.do(clientv3.OpDelete("/p/deleted"), clientv3.OpPut("/p/json", `{"a":1,"b":3}`), clientv3.OpPut("/p/new", "here"))
	now := s.put("/p0", "outside")
	want["/p0"] = "outside"
	require.Equal(t, fmt.Sprintf(`--- /p/deleted	at revision %[1]d
+++ /p/deleted	absent at revision %[2]d
@@ -1 +0,0 @@
-gone
--- /p/json	at revision %[1]d
+++ /p/json	at revision %[2]d
@@ -1,4 +1,4 @@
 {
   "a": 1,
-  "b": 2
+  "b": 3
 }
--- /p/new	absent at revision %[1]d
+++ /p/new	at revision %[2]d
@@ -0,0 +1 @@
+here
`, then, now), diff(differs))
	require.Contains(t, s.run(success, "undo", "--prefix=/p/", "--since", then, "--yes"), "The undo will restore 1 key, revert 1 key and delete 1 key.")
	require.Equal(t, want, s.contents())
	require.Equal(t, now+1, s.revision(), "it is one transaction")
	require.Empty(t, diff(success))
	require.Contains(t, s.run(differs, "diff", "/p/new", "--since", then, "--until", now), "+here")
}

func followsTheRulesOfLeases(t *testing.T, s store) {
	ended, alive, current := s.grant(900), s.grant(900), s.grant(900)
	s.put("/l/ended", "", clientv3.WithLease(ended))
	s.put("/l/alive", "", clientv3.WithLease(alive))
	then := s.put("/l/registered", "", clientv3.WithLease(ended))
	s.deletePrefix("/l/")
	s.must(s.client.Revoke(s.ctx(), ended))
	s.put("/l/registered", "", clientv3.WithLease(current))
	s.run(skipped, "undo", "--prefix=/l/", "--since", then, "--yes")
	require.Len(t, s.get("/l/", clientv3.WithPrefix()).Kvs, 1)
	output := s.run(skipped, "undo", "--prefix=/l/", "--since", then, "--yes", "--include-leased")
	require.Contains(t, output, "skip     /l/registered (it has a new lease")
	require.Contains(t, output, "Granted 1 ended lease again for 60 s")
	for key, lease := range map[string]clientv3.LeaseID{"/l/ended": ended, "/l/alive": alive, "/l/registered": current} {
		require.EqualValues(t, lease, s.get(key).Kvs[0].GetLease(), key)
	}
	s.deletePrefix("/l/") // so that no expiry adds a revision later
}

func stopsAtACompaction(t *testing.T, s store) {
	old := s.put("/old", "1")
	s.put("/c", "1")
	compacted := s.put("/c", "2")
	last := s.put("/c", "3")
	s.compact(compacted)
	cut := fmt.Sprintf("the history before revision %d is compacted; a backup can have older revisions: pass it with --from", compacted)
	require.Regexp(t, fmt.Sprintf(`CHANGE\n%d .* updated /c\nThe list ends here because %s`, last, cut), s.run(success, "history", "/c"))
	require.Contains(t, s.run(partial, "history", "/c", "--since", compacted-2), cut)
	s.run(success, "history", "/c", "--since", compacted)
	require.Equal(t, fmt.Sprintf("The key exists, and was last changed in revision %d.\n"+
		"The list ends here because %s.\n", old, cut), s.run(success, "history", "/old"))
	require.Contains(t, s.run(failed, "undo", compacted, "--yes"), cut)
	require.Contains(t, s.run(failed, "undo", "--prefix=/c", "--since", compacted-1, "--yes"), cut)
	require.Contains(t, s.run(trouble, "diff", "/c", "--since", compacted-1), cut)
	require.Equal(t, last, s.revision())
	s.run(success, "undo", last, "--yes")
	require.Equal(t, "2", s.contents()["/c"])
}

// addUser adds the user app, who may write under /mine/ and /too/, and only read under /read/.
func (s store) addUser() {
	s.must(s.client.RoleAdd(s.ctx(), "app"))
	for prefix, kind := range map[string]clientv3.PermissionType{
		"/mine/": clientv3.PermissionType(clientv3.PermReadWrite), "/too/": clientv3.PermissionType(clientv3.PermReadWrite),
		"/read/": clientv3.PermissionType(clientv3.PermRead),
	} {
		s.must(s.client.RoleGrantPermission(s.ctx(), "app", prefix, clientv3.GetPrefixRangeEnd(prefix), kind))
	}
	s.must(s.client.UserAdd(s.ctx(), "app", "password"))
	s.must(s.client.UserGrantRole(s.ctx(), "app", "app"))
}

func respectsPermissions(t *testing.T, c *framework.Cluster, s store) {
	then := s.do(clientv3.OpPut("/mine/a", "1"), clientv3.OpPut("/theirs/a", "1"), clientv3.OpPut("/too/a", "1"))
	want := s.contents()
	deleted := s.do(clientv3.OpDelete("/mine/a"), clientv3.OpDelete("/theirs/a"), clientv3.OpDelete("/too/a"))
	readOnly := s.put("/read/a", "1")
	s.addUser()
	harness.EnableAuth(t, s.client, "secret")
	s.client = harness.Login(t, "root", "secret", c.Endpoints()...)
	app := s.with("--user=app:password")

	require.Contains(t, app.run(success, "history", "--prefix=/mine/"), "deleted /mine/a")
	require.Contains(t, app.run(differs, "diff", "--prefix=/mine/", "--since", then), "-1\n")
	require.Contains(t, app.run(failed, "history", "--prefix=/theirs/"), "permission denied")
	require.Regexp(t, "permission denied.* another user", app.run(failed, "undo", readOnly, "--yes"))
	require.NotContains(t, app.run(success, "undo", deleted, "--yes"), "theirs")
	delete(want, "/theirs/a")
	want["/read/a"] = "1"
	require.Equal(t, want, s.contents())
	transfersRespectPermissions(t, app)

	s.put("/theirs/a", "1")
	s.with("--user=root:secret").run(success, "move", "/theirs/", "/mine/given/", "--yes")
	if c.Name != "etcd" { // only a label shows that move
		require.Contains(t, app.run(failed, "undo", "last", "--yes"), "whose source this user may not read")
	}
}
