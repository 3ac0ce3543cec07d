package console_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// served is a cluster with a visitor of its console and a client.
type served struct {
	visitor
	cluster *framework.Cluster
	kv      *clientv3.Client
}

func startConsole(t *testing.T, flags ...string) served {
	t.Helper()
	url := consoleURL(t, "http")
	c := framework.Standalone(t, framework.Options{Args: append([]string{"--listen-console-urls", url, "--bcrypt-cost=4"}, flags...)})
	return served{visitor{url: url, client: http.DefaultClient, headers: map[string]string{"Content-Type": "application/json"}}, c, c.Client(t)}
}

// and returns the visitor with one more header.
func (v visitor) and(name, value string) visitor {
	v.headers = maps.Clone(v.headers)
	v.headers[name] = value
	return v
}

// save sends a change to a key. fields is a part of a JSON object.
func (v visitor) save(t *testing.T, code int, key string, opened int64, fields string) string {
	t.Helper()
	return v.do(t, code, http.MethodPost, "/api/edit", fmt.Sprintf(`{"key":%q,"opened":"%d","save":true,%s}`, id(key), opened, fields))
}

// undo returns the last report of an undo, or with GET of its preview, in short.
func (v visitor) undo(t *testing.T, method string, revision any) string {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(v.do(t, http.StatusOK, method, fmt.Sprint("/api/undo?revision=", revision), "")), "\n")
	var r struct {
		Restored, Deleted, Unchanged int
		Done                         bool
		Error                        string
		SkippedKeys                  []struct {
			Key    struct{ Text string }
			Reason string
		}
	}
	require.NoError(t, json.Unmarshal([]byte(lines[len(lines)-1]), &r))
	require.Equal(t, r.Error == "", r.Done)
	return strings.TrimSpace(fmt.Sprintf("restored %d, deleted %d, unchanged %d, skipped %v %s", r.Restored, r.Deleted, r.Unchanged, r.SkippedKeys, r.Error))
}

func (w served) commit(t *testing.T, ops ...clientv3.Op) (revision int64) {
	t.Helper()
	response, err := w.kv.Txn(bounded(t)).Then(ops...).Commit()
	require.NoError(t, err)
	return response.Header.Revision
}

// values returns the keys of a prefix as "key=value", with "@lease" if they have one.
func (w served) values(t *testing.T, prefix string) (all []string) {
	t.Helper()
	response, err := w.kv.Get(bounded(t), prefix, clientv3.WithPrefix())
	require.NoError(t, err)
	for _, kv := range response.Kvs {
		all = append(all, strings.TrimSuffix(fmt.Sprintf("%s=%s@%x", kv.Key, kv.Value, kv.Lease), "@0"))
	}
	return all
}

func (w served) grant(t *testing.T) clientv3.LeaseID {
	t.Helper()
	lease, err := w.kv.Grant(bounded(t), 3600)
	require.NoError(t, err)
	return lease.ID
}

func TestTheConsoleIsReadOnlyByDefault(t *testing.T) {
	w := startConsole(t)
	revision := w.commit(t, clientv3.OpPut("key", "value"))
	require.Contains(t, w.save(t, http.StatusForbidden, "key", revision, `"delete":true`), "--console-writes")
	w.do(t, http.StatusForbidden, http.MethodPost, fmt.Sprint("/api/undo?revision=", revision), "")
	require.Contains(t, w.get(t, http.StatusOK, "/api/timeline"), `"created":1`)
	require.Equal(t, []string{"key=value"}, w.values(t, "key"))
}

func TestEditing(t *testing.T) {
	w := startConsole(t, "--console-writes")

	t.Run("other sites and bad requests change nothing", func(t *testing.T) {
		for code, v := range map[int]visitor{
			http.StatusForbidden:            w.and("Origin", "http://other.example"),
			http.StatusMisdirectedRequest:   w.and("Host", "rebound.example").and("Origin", "http://rebound.example"),
			http.StatusUnsupportedMediaType: w.and("Content-Type", "text/plain"),
		} {
			v.save(t, code, "/bad", 0, `"text":"x"`)
			v.do(t, code, http.MethodPost, "/api/undo?revision=1", "")
		}
		w.and("Sec-Fetch-Site", "same-site").save(t, http.StatusForbidden, "/bad", 0, `"text":"x"`)
		w.save(t, http.StatusBadRequest, "", 0, `"text":"x"`)
		for _, fields := range []string{
			`"reveal":true`, `"text":"x","delete":true`, `"delete":true`, `"restore":"1"`, `"restore":"99"`, `"restore":"-1"`, `"txt":"x"`,
			`"text":"` + strings.Repeat("x", 70_000) + `"`,
		} {
			w.save(t, http.StatusBadRequest, "/bad", 0, fields)
		}
		for _, path := range []string{"undo", "undo?revision=x", "revision?revision=99", "timeline?revision=-1", "draft"} {
			w.get(t, http.StatusBadRequest, "/api/"+path)
		}
		require.Contains(t, w.save(t, http.StatusOK, "/bad", 0, `"text":"previewed","save":false`), `"after":{"text":"previewed"`)
		require.Empty(t, w.values(t, "/"))
	})

	t.Run("a conflict shows the other change", func(t *testing.T) {
		opened, other := w.commit(t, clientv3.OpPut("/c", "opened")), w.commit(t, clientv3.OpPut("/c", "theirs"))
		for _, fields := range []string{`"text":"mine"`, `"delete":true`, fmt.Sprintf(`"restore":"%d"`, opened)} {
			require.Regexp(t, fmt.Sprintf(`"before":\{"text":"opened".*"after":\{"text":"theirs".*"conflict":true,"revision":"%d"`, other),
				w.save(t, http.StatusOK, "/c", opened, fields))
		}
		require.Contains(t, w.save(t, http.StatusOK, "/c", 0, `"text":"created"`), `"conflict":true`)
		require.Equal(t, []string{"/c=theirs"}, w.values(t, "/c"))
	})

	t.Run("an edit keeps the lease and the line endings", func(t *testing.T) {
		lease := w.grant(t)
		w.save(t, http.StatusOK, "/l", w.commit(t, clientv3.OpPut("/l", "a\r\nb", clientv3.WithLease(lease))), `"text":"a\nc\n"`)
		require.Equal(t, []string{fmt.Sprintf("/l=a\r\nc\r\n@%x", lease)}, w.values(t, "/l"))
	})

	t.Run("text with invisible characters can be edited", func(t *testing.T) {
		for _, value := range []string{"\ufeffname=a", "👩\u200d💻", "می\u200cروم", "soft\u00adhyphen"} {
			written := w.commit(t, clientv3.OpPut("/i", value))
			require.Contains(t, w.get(t, http.StatusOK, "/api/draft?key="+id("/i")), `"text":"`+value+`"}`)
			w.save(t, http.StatusOK, "/i", written, `"text":"`+value+`!"`)
			require.Equal(t, []string{"/i=" + value + "!"}, w.values(t, "/i"))
		}
	})

	t.Run("broken JSON gets a warning", func(t *testing.T) {
		preview := func(before, after string) string {
			opened := w.commit(t, clientv3.OpPut("/j", before))
			return w.save(t, http.StatusOK, "/j", opened, fmt.Sprintf(`"text":%q,"save":false`, after))
		}
		for after, line := range map[string]int{"{\n\"a\": 1\n\"b\": 2\n}": 3, "[\n1\n": 2, "": 1, "[\"a\n]": 1} {
			require.Contains(t, preview("\ufeff{}", after), fmt.Sprintf("not valid JSON. Line %d:", line))
		}
		for before, after := range map[string]string{"{}": "[1]", "1": "one", "[section]": "[other]", "": "text"} {
			require.NotContains(t, preview(before, after), "warning")
		}
	})

	t.Run("a restored key has its earlier versions", func(t *testing.T) {
		w.commit(t, clientv3.OpPut("/r", "first"))
		w.commit(t, clientv3.OpPut("/r", "second"))
		deleted := w.commit(t, clientv3.OpDelete("/r"))
		w.undo(t, http.MethodPost, deleted)
		require.Regexp(t, fmt.Sprintf(`"second".*"second".*"first".*"deletions":\{"%d":"%d"\}`, deleted+1, deleted),
			w.get(t, http.StatusOK, "/api/history?key="+id("/r")))
	})

	t.Run("binary values can be restored but not edited", func(t *testing.T) {
		for _, value := range []string{"\xff\x00", kubernetesObject("ConfigMap", "x"), "k8s:enc:aescbc:v1:key1:text", "a\rb", strings.Repeat("x", 70_000)} {
			written := w.commit(t, clientv3.OpPut("/b", value))
			require.Contains(t, w.get(t, http.StatusOK, "/api/draft?key="+id("/b")), `"text":"","refusal":`)
			w.save(t, http.StatusBadRequest, "/b", written, `"text":"edited"`)
			w.save(t, http.StatusOK, "/b", written, `"delete":true`)
			require.Empty(t, w.values(t, "/b"))
			w.save(t, http.StatusOK, "/b", 0, fmt.Sprintf(`"restore":"%d"`, written))
			require.Equal(t, []string{"/b=" + value}, w.values(t, "/b"))
		}
	})

	t.Run("Secrets are hidden unless asked for", func(t *testing.T) {
		w.commit(t, clientv3.OpPut("/s", `{"mistyped":"`+password+`"}`))
		revision := w.commit(t, clientv3.OpPut("/s", `{"apiVersion":"v1","kind":"Secret","data":"`+password+`"}`))
		for _, path := range []string{"draft?key=" + id("/s"), fmt.Sprint("revision?revision=", revision), fmt.Sprint("undo?revision=", revision)} {
			require.NotContains(t, w.get(t, http.StatusOK, "/api/"+path), password)
			require.Contains(t, w.get(t, http.StatusOK, "/api/"+path+"&reveal=1"), password)
		}
		require.NotContains(t, w.save(t, http.StatusOK, "/s", 0, `"text":""`), password)
		require.NotContains(t, w.save(t, http.StatusOK, "/s", revision, `"delete":true`), password)
	})
}

func TestUndo(t *testing.T) {
	w := startConsole(t, "--console-writes", "--max-txn-ops=10", "--max-request-bytes=20000")

	t.Run("it is one revision and can be undone", func(t *testing.T) {
		w.commit(t, clientv3.OpPut("/t/deleted", "1"), clientv3.OpPut("/t/updated", "1"))
		revision := w.commit(t, clientv3.OpPut("/t/updated", "2"), clientv3.OpPut("/t/created", "2"), clientv3.OpDelete("/t/deleted"))
		before := w.values(t, "/t/")
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			require.Equal(t, before, w.values(t, "/t/"))
			require.Equal(t, "restored 2, deleted 1, unchanged 0, skipped []", w.undo(t, method, revision))
		}
		require.Equal(t, []string{"/t/deleted=1", "/t/updated=1"}, w.values(t, "/t/"))
		require.Equal(t, "restored 0, deleted 0, unchanged 3, skipped []", w.undo(t, http.MethodPost, revision))
		w.undo(t, http.MethodPost, revision+1)
		require.Contains(t, w.undo(t, http.MethodPost, fmt.Sprint(revision, "&prefix=", id("/typo/"))), "no key matches")
		require.Equal(t, before, w.values(t, "/t/"))
	})

	t.Run("a large one skips later changes", func(t *testing.T) {
		for batch := range 150 {
			var puts []clientv3.Op
			for i := range 10 {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("/many/of/these/long/keys/%04d", 10*batch+i), "old"))
			}
			w.commit(t, puts...)
		}
		revision := w.commit(t, clientv3.OpDelete("/many/", clientv3.WithPrefix()))
		const written, gone = "/many/of/these/long/keys/0700", "/many/of/these/long/keys/1400"
		w.commit(t, clientv3.OpPut(written, "new"), clientv3.OpPut(gone, "new"))
		w.commit(t, clientv3.OpDelete(gone))
		require.Regexp(t, `keys/1499.*"more":false`, w.get(t, http.StatusOK, fmt.Sprint("/api/revision?skip=1490&revision=", revision)))
		require.Equal(t, "restored 1499, deleted 0, unchanged 0, skipped [{{"+written+"} changed later}]",
			w.undo(t, http.MethodPost, revision))
		require.Len(t, w.values(t, "/many/"), 1500)
		require.Equal(t, []string{written + "=new"}, w.values(t, written))
		require.Regexp(t, fmt.Sprintf(`^\{"changes":\[\{[^{]*\{[^{]*"created":1499,[^{]*`+
			`"undo":\{"reverts":"%d"\}\},\{"revision":"%d"`,
			revision, revision+2), w.get(t, http.StatusOK, "/api/timeline"), "its transactions are one row")
		require.Equal(t, "restored 0, deleted 1499, unchanged 0, skipped []", w.undo(t, http.MethodPost, revision+10))
	})

	t.Run("leases", func(t *testing.T) {
		ended, newer := w.grant(t), w.grant(t)
		first := w.commit(t, clientv3.OpPut("/l/a", "1", clientv3.WithLease(ended)), clientv3.OpPut("/l/moved", "1", clientv3.WithLease(ended)))
		moved := w.commit(t, clientv3.OpPut("/l/moved", "2", clientv3.WithLease(newer)))
		require.Equal(t, "restored 0, deleted 0, unchanged 0, skipped [{{/l/moved} has another lease now}]", w.undo(t, http.MethodPost, moved))
		require.Contains(t, w.save(t, http.StatusBadRequest, "/l/moved", moved, fmt.Sprintf(`"restore":"%d"`, first)), "another lease")
		revoked, err := w.kv.Revoke(bounded(t), ended)
		require.NoError(t, err)
		require.Equal(t, "restored 0, deleted 0, unchanged 0, skipped [{{/l/a} has or had a lease}]",
			w.undo(t, http.MethodPost, revoked.Header.Revision))
		w.undo(t, http.MethodPost, fmt.Sprint(revoked.Header.Revision, "&leased=1"))
		require.Equal(t, []string{fmt.Sprintf("/l/a=1@%x", ended), fmt.Sprintf("/l/moved=2@%x", newer)}, w.values(t, "/l/"))
	})

	t.Run("a compacted revision", func(t *testing.T) {
		revision := w.commit(t, clientv3.OpPut("/compacted", ""))
		_, err := w.kv.Compact(bounded(t), revision)
		require.NoError(t, err)
		require.Contains(t, w.undo(t, http.MethodPost, revision), "restored 0, deleted 0, unchanged 0, skipped [] the earlier values were compacted")
		require.JSONEq(t, fmt.Sprintf(`{"changes":[],"compacted":"%d"}`, revision), w.get(t, http.StatusOK, "/api/timeline"))
	})
}

func TestTimelineAndWritesUseTheUsersPermissions(t *testing.T) {
	w := startConsole(t, "--console-writes")
	var want []string
	for i := range 30 {
		revision := w.commit(t, clientv3.OpPut("/team/a/key", "a"), clientv3.OpPut("/team/b/key", "b"), clientv3.OpPut(fmt.Sprint("/team/c/", i), "c"))
		only := w.commit(t, clientv3.OpPut("/team/c/only", "c"))
		want = append([]string{fmt.Sprint(only, " /team/c/only 1"), fmt.Sprint(revision, " /team/ 2")}, want...)
	}
	mixed := w.commit(t, clientv3.OpPut("/team/a/mixed", ""), clientv3.OpPut("/team/c/mixed", ""))
	own := w.commit(t, clientv3.OpPut("/team/a/own", ""), clientv3.OpPut("/team/b/other", ""))
	enableAuth(t, w.kv)
	w.kv = harness.Login(t, "root", password, w.cluster.Endpoints()...)
	_, err := w.kv.RoleGrantPermission(bounded(t), "alice", "/team/a/", "/team/a0", clientv3.PermissionType(clientv3.PermReadWrite))
	require.NoError(t, err)
	var login struct{ Token string }
	require.NoError(t, json.Unmarshal([]byte(w.do(t, http.StatusOK, http.MethodPost, "/api/login", `{"name":"alice","password":"`+password+`"}`)), &login))
	alice := w.and("Authorization", login.Token)

	var got []string
	for next := fmt.Sprint(mixed - 1); next != ""; {
		var page struct {
			Next    string
			Changes []struct {
				Revision string
				Key      struct{ Text string }
				Bytes    int
			}
		}
		require.NoError(t, json.Unmarshal([]byte(alice.get(t, http.StatusOK, "/api/timeline?revision="+next)), &page))
		for _, c := range page.Changes {
			got = append(got, fmt.Sprint(c.Revision, " ", c.Key.Text, " ", c.Bytes))
		}
		next = page.Next
	}
	require.Equal(t, want, got)
	require.NotContains(t, alice.get(t, http.StatusOK, fmt.Sprint("/api/revision?revision=", own)), "/team/b/")
	w.get(t, http.StatusUnauthorized, "/api/timeline")
	w.do(t, http.StatusUnauthorized, http.MethodPost, fmt.Sprint("/api/undo?revision=", own), "")

	alice.save(t, http.StatusOK, "/team/a/new", 0, `"text":"x"`)
	alice.save(t, http.StatusForbidden, "/team/b/new", 0, `"text":"x"`)
	alice.save(t, http.StatusForbidden, "/team/c/new", 0, `"text":"x"`)
	require.Equal(t, "restored 0, deleted 0, unchanged 0, skipped [] etcdserver: permission denied", alice.undo(t, http.MethodPost, mixed))
	require.Equal(t, "restored 0, deleted 1, unchanged 0, skipped []", alice.undo(t, http.MethodPost, own))
	require.Equal(t, []string{"/team/a/key=a", "/team/a/mixed=", "/team/a/new=x"}, w.values(t, "/team/a/"))
	require.Equal(t, []string{"/team/b/key=b", "/team/b/other="}, w.values(t, "/team/b/"))
}
