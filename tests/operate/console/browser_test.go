//go:build browser

package console_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var screenshots = flag.String("screenshots", "", "directory for pictures of each page, in light and dark and at phone width")

// tab is a browser tab. An exception or a violation of the Content-Security-Policy fails the test.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func newTab(t *testing.T) tab {
	t.Helper()
	// The browser resolves no names, so it reaches only loopback addresses.
	chromium, stop := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.NoSandbox, chromedp.WSURLReadTimeout(timeout), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(chromium, chromedp.WithListener(func(event any) {
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			t.Errorf("exception in the page: %v", e.ExceptionDetails)
		case *log.EventEntryAdded:
			assert.NotEqual(t, log.EntrySourceSecurity, e.Entry.Source, e.Entry.Text)
		}
	}))
	t.Cleanup(cancel)
	require.NoError(t, chromedp.Do(ctx, chromedp.EmulateViewport(1200, 800)))
	return tab{t, ctx}
}

func (b tab) run(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, timeout)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, actions...))
}

// await waits until a JavaScript expression is true.
func (b tab) await(format string, args ...any) {
	b.t.Helper()
	expression := fmt.Sprintf(format, args...)
	require.EventuallyWithT(b.t, func(ct *assert.CollectT) {
		holds, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		require.NoError(ct, err)
		page, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("document.body.innerText.slice(0, 1500)"))
		require.NoError(ct, err)
		require.True(ct, holds, "%s\n%s", expression, page)
	}, timeout, 100*time.Millisecond)
}

func (b tab) awaitText(selector, text string) {
	b.t.Helper()
	b.await(`[...document.querySelectorAll(%q)].some(e => e.textContent.includes(%q))`, selector, text)
}

// click clicks in the same step as it finds the element, because pages redraw themselves.
func (b tab) click(selector string) {
	b.t.Helper()
	b.await(`(e => e && (e.click(), true))(document.querySelector(%q))`, selector)
}

// search enters a prefix on the Keys page and presses a button.
func (b tab) search(prefix, button string) {
	b.t.Helper()
	b.await(`(e => e && (e.value = %q, document.querySelector(%q).click(), true))(document.querySelector("input[name=prefix]"))`, prefix, button)
}

// look checks that the page fits a phone, and saves pictures of it.
func (b tab) look(name string) {
	b.t.Helper()
	for _, variant := range []struct {
		name, scheme string
		width        int64
	}{{"phone", "light", 375}, {"dark", "dark", 1200}, {"light", "light", 1200}} {
		b.run(chromedp.EmulateViewport(variant.width, 600))
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: variant.scheme}},
		})
		require.NoError(b.t, err)
		b.await("document.documentElement.scrollWidth <= %d", variant.width)
		if *screenshots != "" {
			picture, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
			require.NoError(b.t, err)
			require.NoError(b.t, os.MkdirAll(*screenshots, 0o750))
			require.NoError(b.t, os.WriteFile(filepath.Join(*screenshots, name+"-"+variant.name+".png"), picture, 0o600))
		}
	}
}

const hostile = `<script>document.title = "run"</script><img src=x onerror="document.title = 'run'">`

func fill(t *testing.T, client *clientv3.Client) {
	t.Helper()
	for batch := range 1000 {
		var puts []clientv3.Op
		for i := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("/registry/events/%d/%06d", batch/250, 100*batch+i), "event"))
		}
		_, err := client.Txn(bounded(t)).Then(puts...).Commit()
		require.NoError(t, err)
	}
	lease, err := client.Grant(bounded(t), 3600)
	require.NoError(t, err)
	for replicas := 1; replicas <= 3; replicas++ {
		put(t, client, "/team/a/config", fmt.Sprintf(`{"name":"web","replicas":%d,"ports":[80,443]}`, replicas), clientv3.WithLease(lease.ID))
	}
	put(t, client, "/team/b/secret", "hidden")
	put(t, client, "<script>", hostile)
	put(t, client, "/odd +&?#%41", "found")
	put(t, client, "\xff\x00", "\x00\x01\xfe")
}

// traffic keeps a few prefixes busy until the result is called.
func traffic(t *testing.T, client *clientv3.Client) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i, prefix := range []string{"/registry/leases/", "/registry/pods/", "/registry/nodes/"} {
		running.Go(func() {
			ctx := metadata.AppendToOutgoingContext(ctx, "x-forwarded-for", fmt.Sprintf("192.0.2.%d", 11+i))
			for n := 0; ctx.Err() == nil; n++ {
				_, _ = client.Put(ctx, fmt.Sprint(prefix, n%50), strings.Repeat("v", 300<<(2*i))) // some fail while a node is killed
				time.Sleep(10 * time.Millisecond << i)
			}
		})
	}
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

func TestSplitSystemInBrowser(t *testing.T) {
	url, jaeger := consoleURL(t, "http"), consoleURL(t, "http")
	c := framework.Split(t, framework.Options{
		OTLPEndpoint: strings.TrimPrefix(jaeger, "http://"), Args: []string{"--trusted-forwarders=127.0.0.1"},
		Extra: map[string][]string{"proxy1": {"--listen-console-urls", url, "--console-jaeger-url", jaeger}},
	})
	client, b := c.ClientAt(t, c.Endpoints()[1]), newTab(t) // the console's proxy gets no traffic of its own
	fill(t, client)
	client.Watch(t.Context(), "/team/a/config")
	stopTraffic := traffic(t, client)

	b.run(chromedp.Navigate(url))
	b.awaitText("#verdict", "Reads, writes, watches and leases work")
	b.await(`document.querySelectorAll(".instance.healthy").length == 10 && document.querySelector(".instance.nats")`)
	b.awaitText("#counts", "Watches1Leases1")
	b.awaitText("#errors .axis.y", "0/s")
	b.await(`document.querySelectorAll(".instance.leader").length == 1`)
	b.awaitText("#prefixes", "/registry/pods/")
	b.awaitText("#clients", "192.0.2.11")
	b.awaitText("#storage", "100,000")
	b.awaitText("#space", "No alarms")
	b.await(`getComputedStyle(document.querySelector("#space rect")).fill == "rgb(29, 99, 196)"`)
	b.await(`document.querySelector("#rate polyline").points.length >= 2`)
	if *screenshots != "" {
		b.await(`document.querySelector("#rate polyline").points.length >= 10`)
	}
	b.look("overview")
	pointAtCharts(b)
	visitMemberAndWatches(b)
	c.Kill(t, "n3", syscall.SIGKILL)
	b.await(`(e => e && getComputedStyle(e).borderLeftColor == "rgb(201, 42, 42)")(document.querySelector(".instance.down[data-name=n3]"))`)
	b.awaitText("#verdict", "2 of 3 voters; one more failure stops writes")
	b.await(`document.querySelectorAll(".instance.leader").length == 1`)
	b.look("overview-down")

	b.click(`nav a[href="#slow"]`)
	b.await(`document.querySelector("#slow a[target]")?.href.match(/^%s\/trace\/[0-9a-f]{32}$/)`, strings.ReplaceAll(jaeger, "/", `\/`))
	b.look("slow")
	stopTraffic()
	b.click(`nav a[href="#leases"]`)
	b.awaitText("#leases", "/team/a/config")
	b.look("leases")

	browseKeys(b)
	followTail(b, client)
	readKubernetes(b, client)
	readLargeValues(b, client)
	enableAuth(t, client)
	logIn(b)
}

func pointAtCharts(b tab) {
	b.awaitText("#rate .legend", "nowAll")
	b.await(`/Put [1-9]/.test(document.querySelector("#rate .legend").textContent) && document.querySelectorAll("#rate polyline").length >= 2`)
	b.await(`(e => e.dispatchEvent(new PointerEvent("pointermove", {clientX: e.getBoundingClientRect().left})))(document.querySelector("#rate .plot"))`)
	b.await(`/^\d+ s ago/.test(document.querySelector("#latency .legend").textContent)`)
	b.await(`document.body.dispatchEvent(new PointerEvent("pointerover", {bubbles: true}))`)
	b.awaitText("#rate .legend", "nowAll")
}

func visitMemberAndWatches(b tab) {
	b.click(".instance[data-name=n2] a")
	b.awaitText("#member h2", "n2")
	b.awaitText("#disk", "median")
	b.await(`document.querySelectorAll("#peers tbody tr").length == 2 && !document.querySelector("main").textContent.includes("unknown")`)
	b.look("member")
	b.click(`nav a[href="#watches"]`)
	b.awaitText("#watches tbody", "127.0.0.1/team/a/1")
	b.look("watches")
	b.click(`nav a[href="#overview"]`)
}

func browseKeys(b tab) {
	b.click(`nav a[href="#keys"]`)
	b.search("/registry/events/", "#browse")
	b.awaitText("#keys h2", "100,000 keys")
	b.awaitText("#keys tbody tr:last-child", "3/25,000with history")
	b.click("#breadcrumbs a:nth-child(2)")
	b.awaitText("#keys tbody", "pods/")
	b.look("tree")
	b.click("#keys a.folder")
	b.awaitText("#breadcrumbs", "All keys/registry/events/")
	b.await(`location.hash == "#keys?under=/registry/events/"`)
	b.click("#view")
	b.await(`document.querySelectorAll("#keys tbody tr").length == 100`)
	b.awaitText("#storage", "25,000")
	b.look("keys")
	b.run(chromedp.EmulateViewport(375, 600))
	b.await(`document.querySelector("#keys").offsetTop < document.querySelector("#storage").offsetTop`)
	b.run(chromedp.EmulateViewport(1200, 600))
	b.click("#next")
	b.awaitText("#keys tbody tr:first-child", "/registry/events/0/000100")

	b.search("<", "#browse")
	b.awaitText("#keys tbody", "<script>")
	b.click("#keys tbody a")
	b.await(`document.querySelector("#value pre")?.textContent == %q && document.querySelector("#value h2").textContent == "<script>"`, hostile)
	b.await(`document.title == "Holdfast" && !document.querySelector("main script, main img")`)

	b.await(`location.hash = "#keys?prefix=ff"`)
	b.awaitText("#keys tbody", "hexff00")
	b.click("#keys tbody a")
	b.awaitText("#value pre", "00 01 fe")
	b.await(`location.hash == "#key?key=ff00"`)

	b.await(`location.hash = "#keys?under=/odd"`)
	b.click("#keys tbody a")
	b.awaitText("#value pre", "found")
	b.await(`location.hash == "#key?name=/odd%%20%%2B%%26%%3F%%23%%2541"`)

	b.await(`location.hash = "#key?key=%s"`, id("/team/a/config"))
	b.awaitText("#value", "of 3600 s left")
	b.await(`[...document.querySelectorAll(".added, .removed")].map(e => e.textContent.replace(/\W*replicas\W*/, e.className)).join("") == "removed2,added3,removed1,added2,"`)
	b.await(`!document.querySelector("#modify, #remove, .restore")`)
	b.look("key")
}

func followTail(b tab, client *clientv3.Client) {
	b.click(`nav a[href="#keys"]`)
	b.search("/team/", "#follow")
	b.awaitText("#tail", "Waiting for a change")
	put(b.t, client, "/elsewhere", "")
	put(b.t, client, "/team/a/job", hostile)
	_, err := client.Delete(bounded(b.t), "/team/a/job")
	require.NoError(b.t, err)
	b.awaitText("#tail tbody tr:first-child", "delete/team/a/job")
	b.awaitText("#tail tbody tr:last-child", hostile)
	b.await(`document.querySelectorAll("#tail tbody tr").length == 2`)
	b.look("tail")
	b.click("#tail tbody a")
	b.awaitText("#value pre", hostile)
	b.awaitText("#value", "Deleted at revision")
	b.look("deleted")
}

func readKubernetes(b tab, client *clientv3.Client) {
	b.await(`location.hash = "#keys?tail=1&prefix=%s"`, id("/k8s/"))
	b.awaitText("#tail", "Waiting for a change")
	put(b.t, client, "/k8s/config", kubernetesObject("ConfigMap", "old"))
	put(b.t, client, "/k8s/config", kubernetesObject("ConfigMap", hostile))
	put(b.t, client, "/k8s/encrypted", "k8s:enc:aescbc:v1:key1:\x00\xff")
	put(b.t, client, "/k8s/secret", kubernetesObject("Secret", password))
	b.awaitText("#tail", "provider aescbc v1, name key1")
	b.awaitText("#tail", "Secretshop/db")
	b.look("kubernetes-tail")
	b.click("#tail tbody a")
	b.awaitText("#value", "The contents are hidden")
	b.await(`!document.body.textContent.includes(%q)`, password)
	b.look("secret")
	b.click("#reveal")
	b.awaitText("#value pre", "entry: "+password)

	b.await(`location.hash = "#key?key=%s"`, id("/k8s/config"))
	b.awaitText(".removed", "entry: old")
	b.awaitText(".added", "entry: "+hostile)
	b.look("kubernetes")
}

func readLargeValues(b tab, client *clientv3.Client) {
	old, large := strings.Repeat("old ", 20_000), strings.Repeat("0123456789", 10_000)
	put(b.t, client, "/large/value", old)
	_, err := client.Delete(bounded(b.t), "/large/value")
	require.NoError(b.t, err)
	put(b.t, client, "/large/value", strings.Repeat("https://example.com/path", 10))
	put(b.t, client, "/large/value", large)
	b.await(`location.hash = "#key?name=/large/value"`)
	b.await(`[...document.querySelectorAll(".when")].filter(e => /\d\d:\d\d:\d\d/.test(e.textContent)).length == 4`)
	b.await(`[...document.querySelectorAll("pre")].every(e => e.scrollWidth <= e.clientWidth)`)
	b.look("large")

	dir := b.t.TempDir()
	_, err = chromedp.Call(b.ctx, browser.SetDownloadBehavior,
		browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir})
	require.NoError(b.t, err)
	for section, want := range map[string]string{"#value": large, "#history": old} {
		b.click(section + " .download")
		require.Eventually(b.t, func() bool {
			paths, _ := filepath.Glob(filepath.Join(dir, "large_value.*[0-9]"))
			return slices.ContainsFunc(paths, func(path string) bool {
				saved, _ := os.ReadFile(path)
				return string(saved) == want
			})
		}, timeout, 50*time.Millisecond, section)
	}
}

func TestFullStandaloneMemberInBrowser(t *testing.T) {
	url := consoleURL(t, "http")
	c := framework.Standalone(t, framework.Options{Args: []string{"--listen-console-urls", url, "--quota-backend-bytes=4000000"}})
	client, b := c.Client(t), newTab(t)
	for err := error(nil); err == nil; {
		_, err = client.Put(bounded(t), "/big/value", strings.Repeat("v", 500_000))
	}
	b.run(chromedp.Navigate(url))
	b.awaitText("#verdict", "Writes are refused: the quota is full")
	b.await(`document.querySelectorAll(".instance").length == 1`)
	b.await(`getComputedStyle(document.querySelector("#space rect")).fill == "rgb(201, 42, 42)"`)
	b.look("overview-full")
	// A client's alarm outlasts the compaction.
	raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
	_, err := pb.NewMaintenanceClient(c.Conn(t, c.Endpoints()[0])).Alarm(bounded(t), raise)
	require.NoError(t, err)
	deleted, err := client.Delete(bounded(t), "/big/value")
	require.NoError(t, err)
	_, err = client.Compact(bounded(t), deleted.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	b.await(`/^Quota\d(\.\d+)?%% of 4 MB/.test(document.querySelector("#space").textContent)`) // the file has not shrunk

	_, err = client.Get(bounded(t), "/big/", clientv3.WithPrefix())
	require.NoError(t, err)
	b.click(`nav a[href="#slow"]`)
	b.click("#slow a.range")
	b.awaitText("#breadcrumbs", "All keys/big/")

	b.click(`nav a[href="#overview"]`)
	b.awaitText("#verdict", "NOSPACE")
	c.Kill(t, c.Processes()[0], syscall.SIGKILL)
	b.awaitText("#verdict", "The state of the cluster is unknown")
}

func logIn(b tab) {
	submit := func(user, password string) {
		b.await(`(f => f && (f.name.value = %q, f.password.value = %q, f.requestSubmit(), true))(document.querySelector("#login form"))`, user, password)
	}
	b.await(`location.hash = "#overview"`)
	submit("alice", "wrong")
	b.awaitText("#error", "authentication failed")
	b.look("login")
	submit("alice", password)
	b.awaitText("#keys tbody", "/team/1")
	b.click("#view")
	b.awaitText("#keys tbody", "/team/a/config")
	b.await(`document.querySelectorAll("#keys tbody tr").length == 1 &&
		document.querySelector("nav").textContent == "KeysChangesLeases"`)
	b.await(`location.hash = "#key?key=%s"`, id("/team/b/secret"))
	b.awaitText("#error", "permission denied")
	b.await(`!document.body.textContent.includes("hidden")`)

	b.click("#user button")
	submit("root", password)
	b.awaitText("#value pre", "hidden")
	b.awaitText("nav", "Overview")
}

func TestThePageOffersAnotherConsoleWhenItsMemberDies(t *testing.T) {
	first, second := consoleURL(t, "http"), consoleURL(t, "http")
	c := framework.StandaloneCluster(t, framework.Options{
		Args:  []string{"--console-fallback-urls", first + "," + second},
		Extra: map[string][]string{"s1": {"--listen-console-urls", first}, "s2": {"--listen-console-urls", second}},
	})
	b := newTab(t)
	b.run(chromedp.Navigate(first))
	b.awaitText("#verdict", "work")
	c.Kill(t, "s1", syscall.SIGKILL)
	b.awaitText("#error", "does not answer")
	b.await(`[...document.querySelectorAll("#error a")].map(a => a.href).join() == %q`, second+"/")
}
