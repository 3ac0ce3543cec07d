//go:build browser

package console_test

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// enter types text into a field.
func (b tab) enter(selector, text string) {
	b.t.Helper()
	b.await(`(e => e && (e.value = %q, e.dispatchEvent(new Event("input", {bubbles: true}))))(document.querySelector(%q))`, text, selector)
}

func TestChangingKeysInBrowser(t *testing.T) {
	url := consoleURL(t, "http")
	c := framework.Split(t, framework.Options{Extra: map[string][]string{"proxy1": {"--listen-console-urls", url, "--console-writes"}}})
	w, b := served{cluster: c, kv: c.Client(t)}, newTab(t)
	b.run(chromedp.Navigate(url + "/#keys?under=/app/"))
	createAndEdit(b, w)
	deleteAndRestore(b, w)
	undoDeletion(b, w)
	undoWithALease(b, w)
	logInWhileEditing(b, w)
	b.await(`document.title == "Holdfast" && !document.querySelector("main script, main img")`)
}

func createAndEdit(b tab, w served) {
	b.click("#create")
	b.enter("input[name=key]", "/app/config")
	b.enter("textarea", `{"name":"web","replicas":1}`)
	b.click("#review")
	b.awaitText("#preview .added", `"replicas": 1`)
	require.Empty(b.t, w.values(b.t, "/app/"))
	b.look("create")
	b.click("#save")

	b.click("#modify")
	b.await(`document.querySelector("textarea")?.value == %q`, `{"name":"web","replicas":1}`)
	b.click("#review")
	b.await(`document.querySelector("#save")`)
	b.enter("textarea", `{"name":"web","replicas":3}`)
	b.await(`!document.querySelector("#save")`)
	b.click("#review")
	b.awaitText("#preview .added", `"replicas": 3`)
	put(b.t, w.kv, "/app/config", `{"name":"shop","replicas":1}`)
	b.click("#save")
	b.awaitText("#conflict", "changed at revision 3")
	b.awaitText("#preview .added", `"name": "shop"`)
	b.look("conflict")
	b.enter("textarea", `{"name":"shop","replicas":3}`)
	b.click("#review")
	b.click("#again")
	b.click("#save")
	b.awaitText("#value", "Revision 4")
	require.Equal(b.t, []string{`/app/config={"name":"shop","replicas":3}`}, w.values(b.t, "/app/"))
	b.look("key-writable")
}

func deleteAndRestore(b tab, w served) {
	b.click("#history > div:last-child .restore")
	b.awaitText("#preview .added", `"name": "web"`)
	b.look("restore")
	b.click("#save")
	b.awaitText("#value", "Revision 5")

	put(b.t, w.kv, "/app/binary", "\x00\xff")
	b.await(`location.hash = "#key?name=/app/binary"`)
	b.await(`document.querySelector("#value pre")?.textContent.includes("00 ff") && !document.querySelector("#modify")`)
	b.click("#remove")
	b.awaitText("#preview .removed", "00 ff")
	b.look("delete")
	b.click("#save")
	b.click("#restore")
	b.click("#save")
	b.awaitText("#value", "Revision 8")
	b.await(`/Revision 7 deleted · [\d: -]+Revision 6/.test(document.querySelector("#history").textContent)`)
	require.Equal(b.t, []string{"/app/binary=\x00\xff", `/app/config={"name":"web","replicas":1}`}, w.values(b.t, "/app/"))
}

func undoDeletion(b tab, w served) {
	puts := []clientv3.Op{clientv3.OpPut("/app/"+hostile, hostile), clientv3.OpPut("/app/a-secret", kubernetesObject("Secret", password))}
	for i := range 100 {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("/app/jobs/%03d", i), "queued"))
	}
	w.commit(b.t, puts...)
	want := w.values(b.t, "/app/")
	w.commit(b.t, clientv3.OpDelete("/app/", clientv3.WithPrefix()))
	put(b.t, w.kv, "/app/jobs/099", "running")
	want[len(want)-1] = "/app/jobs/099=running"

	b.click(`nav a[href="#keys"]`)
	b.search("/app/", "#changes")
	b.await(`/^11\d{4}-\d\d-\d\d \d\d:\d\d:\d\dcreated \/app\/jobs\/0997 B$/.test(document.querySelector("summary")?.textContent)`)
	b.awaitText("summary", "deleted 104 keys under /app/")
	b.click("details:nth-of-type(8) summary")
	b.awaitText("details .added", `"replicas": 3`)
	b.look("timeline")
	b.click("details:nth-of-type(2) summary")
	b.awaitText("details .removed", hostile)
	b.await(`!document.body.textContent.includes(%q)`, password)
	b.click("details .reveal")
	b.awaitText("details .removed", password)
	b.click("details .more")
	b.awaitText("details", "Keys 17 to 32")

	b.click("details .undo")
	b.awaitText("#plan", "will restore 103 keys")
	b.awaitText("#skipped", "/app/jobs/099changed later")
	b.await(`document.querySelector(".added").textContent.includes(%q) && !document.body.textContent.includes(%q)`, hostile, password)
	b.look("undo")
	b.click("#confirm")
	b.awaitText("#outcome", "has restored 103 keys")
	b.look("undone")
	require.Equal(b.t, want, w.values(b.t, "/app/"))
}

func undoWithALease(b tab, w served) {
	w.commit(b.t, clientv3.OpPut("/lock", "", clientv3.WithLease(w.grant(b.t))))
	b.click(`nav a[href="#timeline"]`)
	b.awaitText("summary", "undo of 10created 103 keys")
	b.look("timeline-undo")
	b.click("details summary")
	b.click("details .undo")
	b.awaitText("#skipped", "/lockhas or had a lease")
	b.await(`!document.querySelector("#confirm")`)
	b.look("undo-leased")
	b.click("#leased")
	b.click("#confirm")
	b.awaitText("#outcome", "has deleted 1 key")
}

func logInWhileEditing(b tab, w served) {
	const typed = "\ufeff{\n\"a\u200db\": 1,\n}"
	put(b.t, w.kv, "/json", "\ufeff{}")
	b.await(`location.hash = "#key?name=/json"`)
	b.click("#modify")
	b.await(`document.querySelector("textarea")?.value == %q`, "\ufeff{}")
	b.enter("textarea", typed)
	enableAuth(b.t, w.kv)
	for _, button := range []string{"#review", "#save"} {
		b.await(`(sessionStorage.setItem("token", "expired"), true)`)
		b.click(button)
		b.enter("#login [name=name]", "root")
		b.enter("#login [name=password]", password)
		b.look("edit-login")
		b.click("#login button")
		b.await(`!document.querySelector("#login")`)
		b.click(button)
		if button == "#review" {
			b.awaitText("#warning", "Line 3")
		}
	}
	b.awaitText("#value", "version 2")
	w.kv = harness.Login(b.t, "root", password, w.cluster.Endpoints()...)
	require.Equal(b.t, []string{"/json=" + typed}, w.values(b.t, "/json"))
}
