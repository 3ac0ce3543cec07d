// Package gateway_test sends the same HTTP requests to Holdfast and to etcd and compares the responses.
package gateway_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

const timeout = 30 * time.Second

// client makes requests to one server and records what it sees.
type client struct {
	*testing.T
	base   string
	http   *http.Client
	header http.Header
	seen   []string
}

func newClient(t *testing.T, c *framework.Cluster) *client {
	transport := &http.Transport{TLSClientConfig: c.TLSConfig(t, ""), ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &client{T: t, base: c.Endpoints()[0], http: &http.Client{Transport: transport}, header: http.Header{}}
}

// compare runs a script against etcd and each kind of Holdfast, and requires the same record.
func compare(t *testing.T, options framework.Options, script func(*client, *framework.Cluster), starts ...func(testing.TB, framework.Options) *framework.Cluster) {
	t.Parallel()
	record := func(cluster *framework.Cluster) string {
		defer cluster.Stop(t)
		c := newClient(t, cluster)
		// The client may keep a spare connection on which it has sent nothing. etcd does not exit while one is open.
		defer c.http.CloseIdleConnections()
		script(c, cluster)
		return strings.Join(c.seen, "\n")
	}
	want := record(framework.Etcd(t, options))
	for _, start := range starts {
		cluster := start(t, options)
		require.Equal(t, want, record(cluster), cluster.Name)
	}
}

func (c *client) open(method, path string, body io.Reader) *http.Response {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), timeout)
	c.Cleanup(cancel)
	request, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	require.NoError(c, err)
	request.Header, request.Host = c.header.Clone(), c.header.Get("Host")
	response, err := c.http.Do(request)
	require.NoError(c, err)
	return response
}

// send returns the status and the body without recording them.
func (c *client) send(method, path, body string) (int, []byte) {
	c.Helper()
	response := c.open(method, path, strings.NewReader(body))
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	require.NoError(c, err)
	return response.StatusCode, data
}

func (c *client) post(path, body string) []byte {
	c.Helper()
	code, data := c.send(http.MethodPost, path, body)
	c.note("%s %.80s -> %d %s", path, body, code, data)
	return data
}

// generated matches the values that each cluster chooses itself.
var generated = regexp.MustCompile(`"(cluster_id|member_id|raft_term|token|TTL)": ?"[^"]+"`)

// note records a line. protobuf varies its spaces on purpose.
func (c *client) note(format string, args ...any) {
	line := generated.ReplaceAllString(fmt.Sprintf(format, args...), `"$1":"*"`)
	c.seen = append(c.seen, strings.NewReplacer(", ", ",", "\u00a0", " ").Replace(line))
}

// stream opens a streamed response and returns a function that records its next line.
func (c *client) stream(path string, body io.Reader) (next func()) {
	response := c.open(http.MethodPost, path, body)
	c.Cleanup(func() { response.Body.Close() })
	lines := bufio.NewReader(response.Body)
	return func() {
		c.Helper()
		line, err := lines.ReadBytes('\n')
		require.NoError(c, err)
		c.note("%s %d %s", path, response.StatusCode, line)
	}
}

func field(tb testing.TB, data []byte, name string) json.RawMessage {
	tb.Helper()
	var fields map[string]json.RawMessage
	require.NoError(tb, json.Unmarshal(data, &fields))
	require.Contains(tb, fields, name, "%s", data)
	return fields[name]
}

func TestRoutes(t *testing.T) {
	compare(t, framework.Options{}, func(c *client, _ *framework.Cluster) {
		keysAndLeases(c)
		streams(c)
		locks(c)
		badRequests(c)
		unusualHeaders(c)
		maintenance(c)
		users(c)
	}, framework.Standalone, framework.Split)
}

func keysAndLeases(c *client) {
	c.post("/v3/kv/put", `{"key":"YQ==","value":"MQ=="}`)
	c.post("/v3beta/kv/put", `{"key":"YQ==","value":"Mg==","prevKv":true,"unknown":[1]}`)
	c.post("/v3/kv/range", `{"key":"YQ==","range_end":"AA==","sort_order":2,"sort_target":"MOD","limit":5}`)
	c.post("/v3/kv/txn", `{"compare":[{"key":"YQ==","target":"VERSION","version":"2"}],"success":[{"requestRange":{"key":"YQ=="}}]}`)
	c.post("/v3/kv/deleterange", `{"key":"YQ==","prev_kv":true}`)
	c.post("/v3/kv/compaction", `{"revision":"3"}`)
	for _, prefix := range []string{"/v3/lease/", "/v3/kv/lease/"} {
		c.post("/v3/lease/grant", `{"ID":7,"TTL":600}`)
		c.post("/v3/kv/put", `{"key":"bA==","lease":"7"}`)
		c.post("/v3/lease/keepalive", `{"ID":"7"}{"ID":7}`)
		c.post(prefix+"timetolive", `{"ID":7,"keys":true}`)
		c.post(prefix+"leases", "")
		c.post(prefix+"revoke", `{"ID":7}`)
		c.post(prefix+"revoke", `{"ID":7}`)
	}
}

// unusualHeaders sends headers that later versions of grpc-gateway treat differently from the one in etcd.
func unusualHeaders(c *client) {
	for _, header := range []http.Header{
		{"Grpc-Timeout": {"0S"}},
		{"Grpc-Timeout": {"00n"}},
		{"Grpc-Timeout": {"10S"}},
		{"Grpc-Timeout": {"0"}},
		{"Grpc-Timeout": {"0x"}},
		{"X-Http-Method-Override": {"POST"}, "Content-Type": {"application/x-www-form-urlencoded; charset=UTF-8"}},
	} {
		c.header = header
		c.post("/v3/kv/range", `{"key":"aA=="}`)
	}
	c.header = http.Header{}
}

func streams(c *client) {
	next := c.stream("/v3/watch", strings.NewReader(`{"create_request":{"key":"dw==","prev_kv":true}} {"create_request":{"key":"eA==","start_revision":1}}`))
	next()
	next()
	next()
	compacted := &c.seen[len(c.seen)-1] // etcd sends it without a header revision; see docs/compatibility.md
	*compacted = strings.Replace(*compacted, `"revision":"8",`, "", 1)
	c.post("/v3/kv/put", `{"key":"dw==","value":"MQ=="}`)
	next()
	c.post("/v3/kv/deleterange", `{"key":"dw=="}`)
	next()
}

func locks(c *client) {
	c.post("/v3/lease/grant", `{"ID":9,"TTL":600}`)
	key := field(c, c.post("/v3/lock/lock", `{"name":"bQ==","lease":9}`), "key")
	c.post("/v3/lock/unlock", fmt.Sprintf(`{"key":%s}`, key))
	c.post("/v3/election/leader", `{"name":"ZQ=="}`)
	leader := field(c, c.post("/v3/election/campaign", `{"name":"ZQ==","lease":9,"value":"MQ=="}`), "leader")
	next := c.stream("/v3/election/observe", strings.NewReader(`{"name":"ZQ=="}`))
	next()
	c.post("/v3/election/proclaim", fmt.Sprintf(`{"leader":%s,"value":"Mg=="}`, leader))
	next()
	c.post("/v3/election/leader", `{"name":"ZQ=="}`)
	c.post("/v3/election/resign", fmt.Sprintf(`{"leader":%s}`, leader))
}

func badRequests(c *client) {
	for _, body := range []string{"", "{", "[]", `{"key":"!"}`, `{"key":1}`, `{"key":"YQ==","revision":"999"}`, `{"key":"YQ==","revision":1}`} {
		c.post("/v3/kv/range", body)
	}
	c.post("/v3/kv/nothing", "{}")
	c.post("/v3/kv/put", `{"key":"YQ==","value":"`+strings.Repeat("AAAA", 500_000)+`"}`)
	c.post("/v3/kv/put", `{"key":"YQ==","value":"`+strings.Repeat("AAAA", 600_000)+`"}`)
	c.post("/v3/kv/put", `{"key":"YQ==","value":"`+strings.Repeat("AAAA", 800_000)+`"}`)
	code, _ := c.send(http.MethodPost, "/v3/kv/put", `{"key":"YQ==","value":"`+strings.Repeat("AAAA", 1_050_000)+`"}`)
	c.note("above the JSON limit: %d", code)
	code, data := c.send(http.MethodGet, "/v3/kv/range", "")
	c.note("GET: %d %s", code, data)
}

// maintenance records only the status where the body describes the particular cluster.
func maintenance(c *client) {
	for path, name := range map[string]string{
		"cluster/member/list": "members", "maintenance/status": "dbSize", "maintenance/hash": "hash", "maintenance/hashkv": "hash_revision",
	} {
		code, data := c.send(http.MethodPost, "/v3/"+path, "")
		require.Equal(c, http.StatusOK, code, path)
		field(c, data, name)
	}
	_, data := c.send(http.MethodPost, "/v3/maintenance/snapshot", "")
	first, _, _ := bytes.Cut(data, []byte("\n"))
	field(c, field(c, first, "result"), "blob")
	c.post("/v3/maintenance/alarm", "")
	c.post("/v3/maintenance/defragment", "")
	c.post("/v3/maintenance/transfer-leadership", `{"targetID":1}`)
	c.post("/v3/maintenance/downgrade", `{"version":"1.0"}`)
	for _, change := range []string{"add", "remove", "promote"} {
		c.post("/v3/cluster/member/"+change, `{"ID":1}`)
	}
	c.post("/v3/cluster/member/update", `{"ID":1,"peerURLs":["http://127.0.0.1:1"]}`)
}

func enableAuth(c *client) (token string) {
	c.post("/v3/auth/user/add", `{"name":"root","password":"secret"}`)
	c.post("/v3/auth/user/grant", `{"user":"root","role":"root"}`)
	c.post("/v3/auth/enable", "")
	require.NoError(c, json.Unmarshal(field(c, c.post("/v3/auth/authenticate", `{"name":"root","password":"secret"}`), "token"), &token))
	return token
}

func users(c *client) {
	token := enableAuth(c)
	c.post("/v3/auth/authenticate", `{"name":"root","password":"wrong"}`)
	for _, header := range []string{"Authorization", "Grpc-Metadata-Token"} {
		for _, value := range []string{"bad", "Bearer " + token, token} {
			c.header = http.Header{header: {value}}
			c.post("/v3/kv/range", `{"key":"bA=="}`)
		}
	}
	for _, call := range [][2]string{
		{"role/add", `{"name":"r"}`},
		{"role/grant", `{"name":"r","perm":{"permType":"WRITE","key":"YQ=="}}`},
		{"role/get", `{"role":"r"}`},
		{"role/list", ""},
		{"user/add", `{"name":"u","options":{"no_password":true}}`},
		{"user/grant", `{"user":"u","role":"r"}`},
		{"user/get", `{"name":"u"}`},
		{"user/list", ""},
		{"user/changepw", `{"name":"u","password":"p"}`},
		{"user/revoke", `{"name":"u","role":"r"}`},
		{"role/revoke", `{"role":"r","key":"YQ=="}`},
		{"role/delete", `{"role":"r"}`},
		{"user/delete", `{"name":"u"}`},
		{"status", ""},
	} {
		c.post("/v3/auth/"+call[0], call[1])
	}
	c.header = http.Header{}
	c.post("/v3/kv/range", `{"key":"bA=="}`)
	c.post("/v3/lease/keepalive", `{"ID":9}`)
	c.stream("/v3/watch", strings.NewReader(`{"create_request":{"key":"dw=="}}`))()
	c.header.Set("Authorization", token)
	c.post("/v3/auth/disable", "")
}
