package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const (
	ownPage     = "https://console.example:8443"
	foreignPage = "https://evil.example"
)

// dial opens a WebSocket. It returns nil and the status if the server refuses it.
func (c *client) dial(path string, header http.Header) (*websocket.Conn, int) {
	conn, response, err := websocket.DefaultDialer.DialContext(c.Context(), "ws"+strings.TrimPrefix(c.base, "http")+path, header)
	require.NotNil(c, response, err)
	response.Body.Close()
	if conn != nil {
		c.Cleanup(func() { conn.Close() })
		require.NoError(c, conn.SetReadDeadline(time.Now().Add(timeout)))
	}
	return conn, response.StatusCode
}

// exchange sends a frame, unless it is empty, and records and returns the next one.
func (c *client) exchange(conn *websocket.Conn, request string) string {
	c.Helper()
	if request != "" {
		require.NoError(c, conn.WriteMessage(websocket.TextMessage, []byte(request)))
	}
	_, frame, err := conn.ReadMessage()
	require.NoError(c, err)
	c.note("%s -> %s", request, frame)
	return string(frame)
}

const watchW = `{"create_request":{"key":"dw=="}}`

func TestWebSocket(t *testing.T) {
	compare(t, framework.Options{Args: []string{"--bcrypt-cost=4"}}, func(c *client, _ *framework.Cluster) {
		watch, _ := c.dial("/v3/watch", nil)
		c.exchange(watch, watchW)
		c.post("/v3/kv/put", `{"key":"dw==","value":"MQ=="}`)
		c.exchange(watch, "")
		c.exchange(watch, `{"cancel_request":{}}`)
		c.post("/v3/lease/grant", `{"ID":7,"TTL":600}`)
		keepAlive, _ := c.dial("/v3/lease/keepalive", nil)
		c.exchange(keepAlive, `{"ID":7}`)
		c.exchange(keepAlive, `{"ID":8}`)

		token := enableAuth(c)
		for _, header := range []http.Header{nil, {"Sec-WebSocket-Protocol": {"Bearer, " + token}}, {"Cookie": {"token=" + token}}} {
			watch, _ := c.dial("/v3/watch", header)
			c.note("subprotocol %q", watch.Subprotocol())
			c.exchange(watch, watchW)
		}
	}, framework.Standalone)
}

func TestBrowserFlags(t *testing.T) {
	compare(t, framework.Options{Args: []string{"--cors=" + ownPage, "--host-whitelist=127.0.0.1,store.example"}}, func(c *client, _ *framework.Cluster) {
		for _, origin := range []string{"", ownPage, foreignPage} {
			c.header = http.Header{"Origin": {origin}}
			for _, request := range [][2]string{{http.MethodOptions, "/v3/kv/put"}, {http.MethodGet, "/version"}} {
				response := c.open(request[0], request[1], nil)
				response.Body.Close()
				c.note("%s %d", request, response.StatusCode)
				for _, name := range []string{"Origin", "Methods", "Headers"} {
					c.note("%s", response.Header.Values("Access-Control-Allow-"+name))
				}
			}
		}
		// CVE-2018-1099: DNS rebinding
		for _, host := range []string{"store.example", "store.example:1", "evil.example"} {
			c.header = http.Header{"Host": {host}}
			code, _ := c.send(http.MethodPost, "/v3/kv/range", `{"key":"YQ=="}`)
			c.note("%s %d", host, code)
		}
	}, framework.Standalone)
}

// CVE-2018-1098. etcd executes these requests and only omits the CORS headers.
func TestAForeignPageCannotWrite(t *testing.T) {
	t.Parallel()
	c := newClient(t, framework.Standalone(t, framework.Options{Args: []string{"--cors=" + ownPage}}))
	for origin, want := range map[string][2]int{
		foreignPage: {http.StatusForbidden, http.StatusForbidden}, "null": {http.StatusForbidden, http.StatusForbidden},
		ownPage: {http.StatusOK, http.StatusSwitchingProtocols}, c.base: {http.StatusOK, http.StatusSwitchingProtocols},
	} {
		c.header = http.Header{"Origin": {origin}, "Content-Type": {"text/plain"}}
		posted, _ := c.send(http.MethodPost, "/v3/kv/put", `{"key":"YQ=="}`)
		_, upgraded := c.dial("/v3/watch", c.header)
		require.Equal(t, want, [2]int{posted, upgraded}, origin)
	}
	c.header = nil
	unary, _ := c.dial("/v3/kv/range", nil)
	require.Contains(t, c.exchange(unary, `{"key":"YQ=="}`), `"version":"2"`)
	_, _, err := unary.ReadMessage()
	require.True(t, websocket.IsCloseError(err, websocket.CloseNormalClosure), err)
}

func TestAForeignPageCannotUseTheCookie(t *testing.T) {
	t.Parallel()
	c := newClient(t, framework.Standalone(t, framework.Options{Args: []string{"--bcrypt-cost=4", "--cors=*"}}))
	cookie := "token=" + enableAuth(c)
	for origin, refused := range map[string]bool{foreignPage: true, c.base: false} {
		watch, _ := c.dial("/v3/watch", http.Header{"Origin": {origin}, "Cookie": {cookie}})
		require.Equal(t, refused, strings.Contains(c.exchange(watch, watchW), "user name is empty"), origin)
	}
}

// CVE-2018-16886: no certificate becomes a user through the gateway, with or without an Accept header.
func TestCertificatesAreNoUsers(t *testing.T) {
	compare(t, framework.Options{TLS: true, Args: []string{"--bcrypt-cost=4"}}, func(c *client, cluster *framework.Cluster) {
		unnamed := c.http
		named := &http.Client{Transport: &http.Transport{TLSClientConfig: cluster.TLSConfig(c, "root"), DisableKeepAlives: true}}
		c.http = named
		c.post("/v3/kv/put", `{"key":"YQ=="}`)
		c.http = unnamed
		token := enableAuth(c)
		for _, header := range []http.Header{{"Accept": {"*/*"}}, {"Accept": {"*/*"}, "Authorization": {token}}} {
			for _, c.http = range []*http.Client{named, unnamed} {
				c.header = header
				c.post("/v3/kv/range", `{"key":"YQ=="}`)
			}
		}
		if c.header = nil; !strings.HasPrefix(cluster.Name, "etcd") { // etcd would use its own certificate's name
			_, body := c.send(http.MethodPost, "/v3/kv/range", `{"key":"YQ=="}`)
			require.Contains(c, string(body), "user name is empty")
		}
	}, framework.Standalone)
}

func TestRequestsFollowResponsesOnOneHTTPStream(t *testing.T) {
	t.Parallel()
	c := newClient(t, framework.Standalone(t, framework.Options{}))
	body, requests := io.Pipe()
	defer requests.Close()
	next := c.stream("/v3/watch", io.MultiReader(strings.NewReader(watchW), body))
	next()
	_, err := io.WriteString(requests, `{"cancel_request":{}}`)
	require.NoError(t, err)
	next()
	require.Contains(t, c.seen[1], `"canceled":true`)
}

func TestWebPagesAreRefusedByDefault(t *testing.T) {
	t.Parallel()
	const browser, library = "Mozilla/5.0", "Python"
	c := newClient(t, framework.Standalone(t, framework.Options{}))
	own := strings.TrimPrefix(c.base, "http://")
	for _, r := range []struct {
		agent, host, origin string
		post, socket        bool
	}{
		{browser, own, foreignPage, false, false},
		{browser, own, "null", false, false},
		{browser, own, "http://127.0.0.1", false, false},
		{browser, "evil.example:2379", "http://evil.example:2379", false, false}, // DNS rebinding
		{browser, own, c.base, true, true},
		{browser, "store.example", "", true, true}, // PowerShell
		{library, "store.example:2379", "", true, true},
		{library, "store.example:2379", "http://store.example:2379", false, true}, // a page can choose its agent for a POST
		{library, "store.example:2379", "http://store.example", false, true},
		{library, "store.example:2379", "store.example:2379", false, true},
		{library, own, "http://127.0.0.1:1", false, false},
	} {
		c.header = http.Header{"User-Agent": {r.agent}, "Host": {r.host}, "Origin": {r.origin}}
		posted, _ := c.send(http.MethodPost, "/v3/kv/deleterange", `{"key":"YQ=="}`)
		socket, _ := c.dial("/v3/watch", c.header)
		require.Equal(t, [2]bool{r.post, r.socket}, [2]bool{posted == http.StatusOK, socket != nil}, r)
	}

	c.header = http.Header{"Origin": {foreignPage}}
	for _, method := range []string{http.MethodOptions, http.MethodGet} {
		response := c.open(method, "/metrics", nil)
		response.Body.Close()
		require.Empty(t, response.Header.Get("Access-Control-Allow-Origin"))
	}
}

func TestFlagsAdmitWebPages(t *testing.T) {
	t.Parallel()
	for flag, origin := range map[string]string{
		"--cors=*": foreignPage, "--host-whitelist=127.0.0.1,store.example": "http://store.example",
	} {
		c := newClient(t, framework.Standalone(t, framework.Options{Args: []string{flag}}))
		c.header = http.Header{"Host": {"store.example"}, "Origin": {origin}}
		posted, _ := c.send(http.MethodPost, "/v3/kv/put", `{"key":"YQ=="}`)
		require.Equal(t, http.StatusOK, posted, flag)
	}
}

func TestPlainHTTPPortBesideClientCertificatesServesNoKeys(t *testing.T) {
	t.Parallel()
	ports, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	plain := fmt.Sprintf("http://127.0.0.1:%d", ports["proxy1"].Client)
	cluster := framework.Standalone(t, framework.Options{TLS: true})
	cluster.Kill(t, "s1", syscall.SIGKILL)
	cluster.Redefine("s1", func(p *runner.Process) {
		p.Args, p.Ready = append(p.Args, "--listen-client-http-urls="+plain), plain+"/health"
	})
	cluster.Start(t, "s1")
	c := newClient(t, cluster)
	c.base = plain
	code, body := c.send(http.MethodPost, "/v3/kv/range", `{"key":"YQ=="}`)
	require.Equal(t, http.StatusForbidden, code)
	require.Contains(t, string(body), "requires a certificate")
}
