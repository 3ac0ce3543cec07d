package overload

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/history"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

const sharedReads = "holdfast_proxy_shared_reads_total"

// Clients with their own tokens list the same keys. Some may not read them, and some give up at once.
func TestEqualListsShareOnlyWithinAUser(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{Args: []string{"--bcrypt-cost=4"}})
	endpoint, client := c.Endpoints()[0], c.Client(t)
	fill(bounded(t), t, client)
	for _, command := range []string{"user add root:pw", "user add other:pw", "auth enable"} {
		_, stderr, err := c.Etcdctl(t, strings.Fields(command)...)
		require.NoError(t, err, stderr)
	}
	withToken := func(token string) context.Context {
		return metadata.AppendToOutgoingContext(bounded(t), rpctypes.TokenFieldNameGRPC, token)
	}
	login := func(user string) context.Context {
		response, err := client.Authenticate(bounded(t), user, "pw")
		require.NoError(t, err)
		return withToken(response.Token)
	}
	for deadline := bounded(t); metric(t, endpoint, sharedReads) < 8; {
		require.NoError(t, deadline.Err(), "too few reads were shared")
		callers := map[context.Context]error{login("other"): rpctypes.ErrPermissionDenied, bounded(t): rpctypes.ErrUserEmpty}
		for range 6 {
			callers[login("root")] = nil
		}
		impatient, cancel := context.WithTimeout(login("root"), 5*time.Millisecond)
		var all sync.WaitGroup
		all.Go(func() { _ = list(impatient, client) })
		for ctx, want := range callers {
			all.Go(func() { assert.ErrorIs(t, list(ctx, client), want) })
		}
		all.Wait()
		cancel()
	}
}

// The same load must pass on the real proxy, and fail on one whose callers join a fetch that has been sent.
func TestHistoryOfSharedReads(t *testing.T) {
	t.Parallel()
	c := framework.Split(t, framework.Options{})
	w := workload.New(1)
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watch, writer := workload.Everything("watcher", true), workload.Client{Name: "writer", Client: c.ClientAt(t, c.ClientURL("proxy2"))}
	watching.Go(func() { w.Watch(ctx, writer, watch, time.Second) })
	round := func(search time.Duration) []history.Violation {
		putAndList(bounded(t), w, writer.Client, c.ClientAt(t, c.ClientURL("proxy1")))
		head, err := writer.Get(bounded(t), "k")
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			joined, _ := history.Join(w.Watches())
			return joined.Head() >= head.Header.Revision
		}, timeout, 100*time.Millisecond)
		_, violations := history.Check(w.Record, search)
		return violations
	}
	require.Empty(t, round(timeout))
	require.Positive(t, metric(t, c.ClientURL("proxy1"), sharedReads))

	c.Kill(t, "proxy1", os.Kill)
	c.UseBuild(t, "proxy1", buildWithLateJoins)
	c.Start(t, "proxy1")
	for deadline := bounded(t); ; {
		require.NoError(t, deadline.Err(), "the checker did not notice the late joins")
		// The search for a linearization takes long if there is none. The check of the order needs no search.
		if slices.ContainsFunc(round(time.Millisecond), func(v history.Violation) bool { return v.Check == "real time" }) {
			return
		}
	}
}

// putAndList has several clients each write a key and then list all keys, repeatedly.
func putAndList(ctx context.Context, w *workload.Workload, writer, reader *clientv3.Client) {
	var all sync.WaitGroup
	for i := range 16 {
		all.Go(func() {
			name := fmt.Sprint("client", i)
			for range 40 {
				if i < 4 {
					put := history.Action{Kind: history.Put, Key: "k/" + name, Value: fmt.Sprint(name, "-", w.Now())}
					w.Do(ctx, workload.Client{Name: name, Client: writer}, history.Request{Then: []history.Action{put}})
				}
				w.Do(ctx, workload.Client{Name: name, Client: reader}, history.Request{Then: []history.Action{{Key: "k/", End: "k0"}}})
			}
		})
	}
	all.Wait()
}

// buildWithLateJoins builds a proxy whose fetches accept callers until they finish. Each takes as long as over
// a slow network, so that writes complete in the meantime.
func buildWithLateJoins(tb testing.TB, _ string) string {
	tb.Helper()
	root, err := framework.Root()
	require.NoError(tb, err)
	original, dir := filepath.Join(root, "proxy", "internal", "fetch", "share.go"), tb.TempDir()
	data, err := os.ReadFile(original)
	require.NoError(tb, err)
	source := string(data)
	for correct, wrong := range map[string]string{
		"q.latest, q.next = f, nil": "q.latest = f",
		"f.running = false":         "f.running, q.next = false, nil",
		"g.finish(key, q, f)":       "time.Sleep(20 * time.Millisecond); g.finish(key, q, f)",
	} {
		require.Contains(tb, source, correct)
		source = strings.Replace(source, correct, wrong, 1)
	}
	changed, overlay, program := filepath.Join(dir, "share.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "proxy")
	data, err = json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	require.NoError(tb, err)
	require.NoError(tb, os.WriteFile(overlay, data, 0o600))
	require.NoError(tb, os.WriteFile(changed, []byte(source), 0o600))
	build := exec.CommandContext(tb.Context(), "go", "build", "-C", root, "-overlay", overlay, "-ldflags=-s -w", "-o", program, "./proxy/cmd/proxy")
	output, err := build.CombinedOutput()
	require.NoError(tb, err, "%s", output)
	return program
}
