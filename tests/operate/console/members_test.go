package console_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// awaitJSON requests a path until its response passes check.
func awaitJSON[T any](t *testing.T, v visitor, path string, check func(*assert.CollectT, T)) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		response := v.open(t, http.MethodGet, path, "")
		defer response.Body.Close()
		require.Equal(ct, http.StatusOK, response.StatusCode)
		var decoded T
		require.NoError(ct, json.NewDecoder(response.Body).Decode(&decoded))
		check(ct, decoded)
	}, timeout, 100*time.Millisecond)
}

type member struct {
	ID, Name, Health, Version     string
	UptimeMs, VerifiedAgeMs, Free *int64
	RoundTripUs                   int64
	SyncUs                        []int64
	Space                         *struct{ Size, Quota int64 }
	Peers                         []member
}

// memberPaths returns the path of each member's details, by name.
func memberPaths(t *testing.T, v visitor) map[string]string {
	t.Helper()
	paths := map[string]string{}
	awaitJSON(t, v, "/api/overview", func(_ *assert.CollectT, overview struct{ Processes []member }) {
		for _, m := range overview.Processes {
			paths[m.Name] = "/api/member?id=" + m.ID
		}
	})
	return paths
}

func TestMemberPageOfALiveAndADeadMember(t *testing.T) {
	url, began := consoleURL(t, "http"), time.Now()
	c := framework.StandaloneCluster(t, framework.Options{
		Extra: map[string][]string{"s1": {"--listen-console-urls", url}},
	})
	put(t, c.Client(t), "key", "value")
	v := visitor{url: url, client: http.DefaultClient}
	paths := memberPaths(t, v)

	awaitJSON(t, v, paths["s2"], func(ct *assert.CollectT, m member) {
		require.Equal(ct, []string{"s2", "healthy"}, []string{m.Name, m.Health})
		require.NotEmpty(ct, m.Version)
		require.NotNil(ct, m.UptimeMs)
		require.Less(ct, *m.UptimeMs, time.Since(began).Milliseconds())
		require.NotNil(ct, m.Free)
		require.Positive(ct, *m.Free)
		require.NotEmpty(ct, m.SyncUs)
		require.Len(ct, m.Peers, 2)
		require.Positive(ct, m.Peers[0].RoundTripUs)
	})
	awaitJSON(t, v, paths["s3"], func(ct *assert.CollectT, m member) {
		require.NotNil(ct, m.Space)
		require.Positive(ct, m.Space.Size)
	})
	c.Kill(t, "s3", syscall.SIGKILL)
	awaitJSON(t, v, paths["s3"], func(ct *assert.CollectT, m member) {
		require.Equal(ct, "down", m.Health)
		require.Nil(ct, m.Space)
	})
	for _, id := range []string{"", "0", "s1"} {
		require.Contains(t, v.get(t, http.StatusBadRequest, "/api/member?id="+id), "no member has the ID")
	}
}

func TestMemberPageNeedsRoot(t *testing.T) {
	url := consoleURL(t, "https")
	c := framework.Standalone(t, framework.Options{TLS: true, Args: []string{"--listen-console-urls", url, "--bcrypt-cost=4"}})
	enableAuth(t, c.ClientAs(t, "root", c.Endpoints()...))
	path := memberPaths(t, visitorAs(t, c, url, "root"))["s1"]
	for user, code := range map[string]int{"root": http.StatusOK, "alice": http.StatusForbidden, "": http.StatusUnauthorized} {
		require.Equal(t, user == "root", strings.Contains(visitorAs(t, c, url, user).get(t, code, path), "s1"))
	}
	awaitJSON(t, visitorAs(t, c, url, "root"), path, func(ct *assert.CollectT, m member) { require.NotNil(ct, m.VerifiedAgeMs) })
}

// visitorAs returns a visitor whose certificate names the user.
func visitorAs(t *testing.T, c *framework.Cluster, url, user string) visitor {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: c.TLSConfig(t, user), ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return visitor{url: url, client: &http.Client{Transport: transport}}
}
