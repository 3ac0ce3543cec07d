package console_test

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// visitor calls the console as a page would.
type visitor struct {
	url     string
	client  *http.Client
	headers map[string]string
}

func (v visitor) with(name, value string) visitor {
	v.headers = map[string]string{name: value}
	return v
}

func (v visitor) open(t *testing.T, method, path, body string) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(bounded(t), method, v.url+path, strings.NewReader(body))
	require.NoError(t, err)
	for name, value := range v.headers {
		request.Header.Set(name, value)
	}
	request.Host = v.headers["Host"]
	response, err := v.client.Do(request)
	require.NoError(t, err)
	require.Contains(t, response.Header.Get("Content-Security-Policy"), "default-src 'none'")
	return response
}

func (v visitor) do(t *testing.T, code int, method, path, body string) string {
	t.Helper()
	response := v.open(t, method, path, body)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, code, response.StatusCode, "%s: %s", path, text)
	return string(text)
}

func (v visitor) get(t *testing.T, code int, path string) string {
	t.Helper()
	return v.do(t, code, http.MethodGet, path, "")
}

func id(key string) string { return hex.EncodeToString([]byte(key)) }

func TestConsoleWithTLSAndAuth(t *testing.T) {
	url := consoleURL(t, "https")
	c := framework.Standalone(t, framework.Options{TLS: true, Args: []string{"--listen-console-urls", url, "--console-hosts=console.example", "--bcrypt-cost=4"}})
	as := func(commonName string) visitor {
		transport := &http.Transport{TLSClientConfig: c.TLSConfig(t, commonName), ForceAttemptHTTP2: true}
		t.Cleanup(transport.CloseIdleConnections)
		return visitor{url: url, client: &http.Client{Transport: transport}}
	}
	client := c.ClientAs(t, "root", c.Endpoints()...)
	for i := range 60 {
		for _, team := range []string{"a", "b", "c"} {
			put(t, client, fmt.Sprintf("/team/%s/%02d", team, i), "value of "+team)
		}
	}
	enableAuth(t, client)
	root, anonymous := as("root"), as("")
	var login struct{ Token string }
	require.NoError(t, json.Unmarshal([]byte(anonymous.do(t, http.StatusOK, http.MethodPost, "/api/login", `{"name":"alice","password":"`+password+`"}`)), &login))
	alice := anonymous.with("Authorization", login.Token)

	t.Run("other sites are refused", func(t *testing.T) {
		require.Contains(t, anonymous.get(t, http.StatusOK, "/"), "<title>Holdfast</title>")
		root.with("Host", "console.example:443").get(t, http.StatusOK, "/api/session")
		root.with("Host", "rebound.example").get(t, http.StatusMisdirectedRequest, "/")
		root.with("Origin", url).get(t, http.StatusOK, "/api/session")
		root.with("Origin", "https://127.0.0.1:1").get(t, http.StatusForbidden, "/api/session")
		root.with("Origin", "null").get(t, http.StatusForbidden, "/api/session")
		root.with("Sec-Fetch-Site", "same-site").get(t, http.StatusForbidden, "/api/session")
		root.with("Sec-Fetch-Site", "cross-site").get(t, http.StatusOK, "/")
		root.do(t, http.StatusMethodNotAllowed, http.MethodPost, "/v3/kv/put", "{}")
	})

	t.Run("each user sees only what that user may read", func(t *testing.T) {
		for _, path := range []string{"overview", "load", "storage", "history?key=" + id("/team/b/00")} {
			root.get(t, http.StatusOK, "/api/"+path)
			alice.get(t, http.StatusForbidden, "/api/"+path)
		}
		for _, path := range []string{"times?key=", "value?revision=3&key="} {
			root.get(t, http.StatusOK, "/api/"+path+id("/team/b/00"))
			alice.get(t, http.StatusForbidden, "/api/"+path+id("/team/b/00"))
		}
		anonymous.get(t, http.StatusForbidden, "/api/history?key="+id("/team/b/00")) // etcd's error for a read
		for _, path := range []string{"overview", "load", "storage", "session", "keys", "tree", "tail", "leases"} {
			anonymous.get(t, http.StatusUnauthorized, "/api/"+path)
			root.with("Authorization", "expired").get(t, http.StatusUnauthorized, "/api/"+path)
		}
		as("no-such-user").get(t, http.StatusUnauthorized, "/api/session")
		anonymous.do(t, http.StatusBadRequest, http.MethodPost, "/api/login", `{"name":"alice","password":"wrong"}`)
		alice.get(t, http.StatusForbidden, "/api/tail?prefix="+id("/team/b/"))
		alice.get(t, http.StatusBadRequest, "/api/keys?prefix=no")

		require.Equal(t, []string{"/team/ 120?"}, alice.children(t, ""))
		require.Equal(t, []string{"a/ 60?", "c/ 60?"}, alice.children(t, "/team/"))
		first := alice.get(t, http.StatusOK, "/api/keys")
		require.Contains(t, first, `"count":120`)
		require.Equal(t, []int{60, 0, 40}, []int{strings.Count(first, "/team/a/"), strings.Count(first, "/team/b/"), strings.Count(first, "/team/c/")})
		require.Contains(t, alice.get(t, http.StatusOK, "/api/keys?prefix="+id("/team/")+"&from="+id("/team/c/40")), `"count":20`)
		require.Contains(t, root.get(t, http.StatusOK, "/api/keys?prefix="+id("/team/b/1")), `"count":10`)
	})

	t.Run("only root can add a backup's card", func(t *testing.T) {
		for user, want := range map[string]codes.Code{"alice": codes.PermissionDenied, "root": codes.OK} {
			backups := statusv1.NewBackupsClient(c.ConnAs(t, user, c.Endpoints()[0]))
			require.Eventually(t, func() bool { // a busy member can miss a report
				_, err := backups.Report(t.Context(), &statusv1.ReportRequest{Name: user})
				return status.Code(err) == want
			}, timeout, 20*time.Millisecond, user)
		}
		require.Contains(t, root.get(t, http.StatusOK, "/api/overview"), `"name":"root","reason":"","role":"backup"`)
	})

	t.Run("a tail ends with the permission", func(t *testing.T) {
		response := alice.open(t, http.MethodGet, "/api/tail?prefix="+id("/team/"), "")
		defer response.Body.Close()
		lines := bufio.NewScanner(response.Body)
		next := func() string {
			require.True(t, lines.Scan(), "%v", lines.Err())
			return lines.Text()
		}
		require.JSONEq(t, `{"changes":[]}`, next())
		put(t, client, "/team/b/hidden", "")
		put(t, client, "/team/c/\xff", "\x00\x01")
		require.Regexp(t, `"text":"`+id("/team/c/\xff")+`","binary":true.*"text":"0001","binary":true`, next())
		_, err := client.UserRevokeRole(bounded(t), "alice", "alice")
		require.NoError(t, err)
		require.Contains(t, next(), `"error"`)
	})

	t.Run("history stops at a compaction", func(t *testing.T) {
		lease, err := client.Grant(bounded(t), 600)
		require.NoError(t, err)
		put(t, client, "k", "gone")
		kept, err := client.Put(bounded(t), "k", `{"n":12345678901234567890}`)
		require.NoError(t, err)
		put(t, client, "k", "new", clientv3.WithLease(lease.ID))
		_, err = client.Compact(bounded(t), kept.Header.Revision)
		require.NoError(t, err)
		history := root.get(t, http.StatusOK, "/api/history?key="+id("k"))
		require.Regexp(t, `"new".*\{\\n  \\"n\\": 12345678901234567890\\n\}.*"compacted":true,"more":false,"lease":.*"granted":600`, history)
		require.NotContains(t, history, "gone")
		require.Regexp(t, fmt.Sprintf(`"count":1,"leases":\[\{"id":"%x".*"text":"k"`, lease.ID), root.get(t, http.StatusOK, "/api/leases"))
	})
}

// A proxy that has reached no node cannot know whether auth is enabled.
func TestConsoleIsClosedUntilTheProxyReachesANode(t *testing.T) {
	url := consoleURL(t, "http")
	launch.Start(t, exec.Command(framework.Program(t, "proxy"),
		"--listen-console-urls", url, "--listen-client-urls", consoleURL(t, "http"), "--consensus-endpoints", consoleURL(t, "http")), timeout)
	require.Eventually(t, func() bool {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", framework.HostPort(t, url))
		return err == nil && conn.Close() == nil
	}, timeout, 20*time.Millisecond)
	for _, path := range []string{"session", "load", "keys"} {
		require.Contains(t, visitor{url: url, client: http.DefaultClient}.get(t, http.StatusServiceUnavailable, "/api/"+path), "cannot check permissions")
	}
}
