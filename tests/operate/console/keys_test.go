package console_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// kubernetesObject returns a ConfigMap or Secret named shop/db with one entry, as kube-apiserver stores it.
func kubernetesObject(kind, entry string) string {
	field := func(number protowire.Number, data string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), data))
	}
	return "k8s\x00" + field(1, field(1, "v1")+field(2, kind)) +
		field(2, field(1, field(1, "db")+field(3, "shop"))+field(2, field(1, "entry")+field(2, entry)))
}

// children returns "name keys" for the children of a prefix on all pages, with a "?" if one has no size.
func (v visitor) children(t *testing.T, prefix string) (rows []string) {
	t.Helper()
	for from := ""; ; {
		var page struct {
			Next     string
			Children []struct {
				Name        struct{ Text string }
				Keys, Bytes int
			}
		}
		require.NoError(t, json.Unmarshal([]byte(v.get(t, http.StatusOK, "/api/tree?prefix="+id(prefix)+"&from="+from)), &page))
		for _, c := range page.Children {
			rows = append(rows, fmt.Sprint(c.Name.Text, " ", c.Keys, map[bool]string{true: "?"}[c.Bytes == 0]))
		}
		if from = page.Next; from == "" {
			return rows
		}
	}
}

// await waits until the response to a path matches the pattern, and returns it.
func (v visitor) await(t *testing.T, path, pattern string) (body string) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		_, body = framework.Get(t, v.url+path)
		require.Regexp(ct, pattern, body)
	}, timeout, 100*time.Millisecond)
	return body
}

func TestKeysAndStatistics(t *testing.T) {
	t.Parallel()
	url := consoleURL(t, "http")
	client := framework.Standalone(t, framework.Options{Args: []string{"--listen-console-urls", url}}).Client(t)
	v := visitor{url: url, client: http.DefaultClient}

	t.Run("statistics count clients and not the console", func(t *testing.T) {
		tail := v.open(t, http.MethodGet, "/api/tail", "")
		defer tail.Body.Close()
		v.children(t, "/console/own/")
		_, err := client.Get(bounded(t), "/pods/shop/web\x00", clientv3.WithRange("/pods0"), clientv3.WithRev(99))
		require.Error(t, err)
		_, err = client.Grant(bounded(t), 600)
		require.NoError(t, err)
		for range 2 {
			<-client.Watch(t.Context(), "k", clientv3.WithCreatedNotify())
		}
		require.NotContains(t, v.await(t, "/api/load", `"errors":0.2.*"method":"Range","ms":[^,]*,"prefix":\{"text":"/pods/"`), "/console/")
		v.await(t, "/api/overview", `"leases":1,.*"watches":2,`)
	})

	t.Run("a tree counts each key once", func(t *testing.T) {
		var puts []clientv3.Op
		for _, key := range []string{"/t/", "/t//x", "/t/a", "/t/a0", "/t/b:c/x", "/t/b:c/y/z"} {
			puts = append(puts, clientv3.OpPut(key, "v"))
		}
		for i := range 1100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("/t/a/%03d/%d", i/10, i), "v"))
		}
		for batch := range slices.Chunk(puts, 128) {
			_, err := client.Txn(bounded(t)).Then(batch...).Commit()
			require.NoError(t, err)
		}
		require.Equal(t, []string{"/t/ 1106"}, v.children(t, ""))
		require.Equal(t, []string{" 1", "/ 1", "a 1", "a/ 1100", "a0 1", "b:c/ 2"}, v.children(t, "/t/"))
		folders := v.children(t, "/t/a/")
		require.Len(t, folders, 110)
		for i, row := range folders {
			require.Equal(t, fmt.Sprintf("%03d/ 10", i), row)
		}
	})

	t.Run("a deleted key has a history", func(t *testing.T) {
		var deleted []int64
		for _, value := range []string{"first", "second"} {
			put(t, client, "gone", value)
			response, err := client.Delete(bounded(t), "gone")
			require.NoError(t, err)
			deleted = append(deleted, response.Header.Revision)
		}
		path := "/api/history?key=" + id("gone")
		require.Regexp(t, fmt.Sprintf(`"first".*"deleted":"%d"`, deleted[0]), v.get(t, http.StatusOK, fmt.Sprint(path, "&revision=", deleted[0])))
		for i, want := range []string{`"second"`, `"revisions":\[\],"compacted":true`} {
			_, err := client.Compact(bounded(t), deleted[i])
			require.NoError(t, err)
			require.Regexp(t, fmt.Sprintf(`%s.*"deleted":"%d"`, want, deleted[1]), v.get(t, http.StatusOK, path))
		}
		require.Contains(t, v.get(t, http.StatusOK, "/api/history?key="+id("never")), `"revisions":[],"compacted":false,"more":false}`)
	})

	t.Run("a download has the bytes of one revision", func(t *testing.T) {
		values := []string{strings.Repeat("<b>\xff", 50_000), "second", kubernetesObject("Secret", password)}
		var revisions []int64
		for _, value := range values {
			response, err := client.Put(bounded(t), "large", value)
			require.NoError(t, err)
			revisions = append(revisions, response.Header.Revision)
			put(t, client, "other", "")
		}
		path := func(i int) string { return fmt.Sprint("/api/value?key=", id("large"), "&revision=", revisions[i]) }
		response := v.open(t, http.MethodGet, path(0), "")
		require.NoError(t, response.Body.Close())
		require.Equal(t, "application/octet-stream", response.Header.Get("Content-Type"))
		require.Equal(t, values[1], v.get(t, http.StatusOK, path(1)))
		require.Contains(t, v.get(t, http.StatusBadRequest, path(2)), "Secret")
		require.Equal(t, values[2], v.get(t, http.StatusOK, path(2)+"&reveal=1"))

		_, err := client.Compact(bounded(t), revisions[0]+1)
		require.NoError(t, err)
		require.Contains(t, v.get(t, http.StatusOK, "/api/history?key="+id("large")),
			fmt.Sprintf(`"readAt":"%d"`, revisions[0]+1))
		require.Equal(t, values[0], v.get(t, http.StatusOK, fmt.Sprint(path(0), "&readAt=", revisions[0]+1)))
		v.get(t, http.StatusBadRequest, path(0)+"&reveal=1") // never another version in its place
	})

	t.Run("a Secret is sent only on request", func(t *testing.T) {
		tail := v.open(t, http.MethodGet, "/api/tail?prefix="+id("secret"), "")
		defer tail.Body.Close()
		lines, path := bufio.NewScanner(tail.Body), "/api/history?key="+id("secret")
		require.True(t, lines.Scan())
		for _, value := range []string{kubernetesObject("Secret", password), `{"apiVersion":"v1","kind":"Secret","data":{"entry":"` + password + `"}}`} {
			put(t, client, "secret", value)
			require.True(t, lines.Scan())
			for _, body := range []string{lines.Text(), v.get(t, http.StatusOK, path)} {
				require.Contains(t, body, `"kind":"Secret"`)
				require.NotRegexp(t, `"value":\{"text":"[^"]`, body)
			}
		}
		require.Equal(t, 2, strings.Count(v.get(t, http.StatusOK, path+"&reveal=1"), password))
	})
}
