package tls

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// balancer sends all requests on one HTTP/2 connection, as HAProxy does in HTTP mode.
type balancer struct {
	t        *testing.T
	conn     *http.ClientConn
	endpoint string
}

func newBalancer(t *testing.T, c *framework.Cluster, commonName string) balancer {
	t.Helper()
	transport, endpoint := &http.Transport{TLSClientConfig: c.TLSConfig(t, commonName), ForceAttemptHTTP2: true}, c.Endpoints()[0]
	conn, err := transport.NewClientConn(bounded(t), "https", framework.HostPort(t, endpoint))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return balancer{t, conn, endpoint}
}

func (b balancer) send(method, path, contentType string, body io.Reader) *http.Response {
	request := must(http.NewRequestWithContext(bounded(b.t), method, b.endpoint+path, body))
	request.Header.Set("Content-Type", contentType)
	response, err := b.conn.RoundTrip(request)
	require.NoError(b.t, err)
	require.Equal(b.t, "HTTP/2.0 200 OK", response.Proto+" "+response.Status, path)
	return response
}

func (b balancer) grpc(method string, request proto.Message) *http.Response {
	encoded := must(proto.Marshal(request))
	framed := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(encoded))), encoded...)
	return b.send(http.MethodPost, "/etcdserverpb."+method, "application/grpc", bytes.NewReader(framed))
}

func (b balancer) json(path string, request any) io.ReadCloser {
	return b.send(http.MethodPost, "/v3/"+path, "application/json", bytes.NewReader(must(json.Marshal(request)))).Body
}

// put writes over gRPC and returns the status message, which is empty on success.
func (b balancer) put(value []byte) string {
	response := b.grpc("KV/Put", &pb.PutRequest{Key: []byte("k"), Value: value})
	defer response.Body.Close()
	must(io.Copy(io.Discard, response.Body))
	return response.Header.Get("Grpc-Message") + response.Trailer.Get("Grpc-Message")
}

func (b balancer) get(path string) string {
	response := b.send(http.MethodGet, path, "", nil)
	defer response.Body.Close()
	return string(must(io.ReadAll(response.Body)))
}

// watch watches the key over both APIs. Each call of next requires an event with the value from both.
func (b balancer) watch() (next func(value []byte)) {
	create := &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1}
	overGRPC := b.grpc("Watch/Watch", &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}).Body //nolint:bodyclose // it ends with the connection
	overJSON := json.NewDecoder(b.json("watch", map[string]any{"create_request": create}))
	return func(value []byte) {
		var message pb.WatchResponse
		var line struct {
			Result struct {
				Events []struct{ Kv struct{ Value []byte } }
			}
		}
		for len(message.Events) == 0 {
			prefix := make([]byte, 5)
			must(io.ReadFull(overGRPC, prefix))
			encoded := must(io.ReadAll(io.LimitReader(overGRPC, int64(binary.BigEndian.Uint32(prefix[1:])))))
			require.NoError(b.t, proto.Unmarshal(encoded, &message))
		}
		for len(line.Result.Events) == 0 {
			require.NoError(b.t, overJSON.Decode(&line))
		}
		require.True(b.t, bytes.Equal(value, message.Events[0].Kv.Value) && bytes.Equal(value, line.Result.Events[0].Kv.Value))
	}
}

// status returns the status of a request with a cookie.
func (b balancer) status(method, path, body string, cookieBytes int) int {
	request := must(http.NewRequestWithContext(bounded(b.t), method, b.endpoint+path, strings.NewReader(body)))
	request.Header.Set("Cookie", "a="+strings.Repeat("c", cookieBytes))
	response, err := b.conn.RoundTrip(request)
	require.NoError(b.t, err)
	require.NoError(b.t, response.Body.Close())
	return response.StatusCode
}

// requireUnlimitedPings sends pings far more often than --grpc-keepalive-min-time allows without TLS.
func requireUnlimitedPings(t *testing.T, c *framework.Cluster) {
	t.Helper()
	config := c.TLSConfig(t, "root")
	config.NextProtos = []string{"h2"}
	conn := must((&tls.Dialer{Config: config}).DialContext(bounded(t), "tcp", framework.HostPort(t, c.Endpoints()[0])))
	defer conn.Close()
	must(io.WriteString(conn, http2.ClientPreface))
	framer := http2.NewFramer(conn, conn)
	require.NoError(t, framer.WriteSettings())
	for range 20 {
		require.NoError(t, framer.WritePing(false, [8]byte{}))
		for kind := http2.FrameSettings; kind != http2.FramePing; {
			kind = must(framer.ReadFrame()).Header().Type
			require.NotEqual(t, http2.FrameGoAway, kind)
		}
	}
}

func TestGRPCAndJSONShareAConnection(t *testing.T) {
	t.Parallel()
	for _, runtime := range framework.Runtimes() {
		t.Run(runtime.Name, func(t *testing.T) {
			if runtime.Oracle {
				need.FullRun(t)
			}
			t.Parallel()
			c := runtime.Start(t, framework.Options{TLS: true})
			exercise(t, c.ClientAs(t, "root", c.Endpoints()[0]))
			b, large := newBalancer(t, c, "root"), []byte(strings.Repeat("v", 1<<20))
			next := b.watch()
			require.Empty(t, b.put(large))
			next(large)
			requireUnlimitedPings(t, c)
			require.Equal(t, http.StatusOK, b.status(http.MethodGet, "/version", "", 70_000))
			if !runtime.Oracle { // etcd answers neither
				require.Equal(t, http.StatusRequestHeaderFieldsTooLarge, b.status(http.MethodGet, "/version", "", 2<<20))
				require.Equal(t, http.StatusBadRequest, b.status(http.MethodPost, "/v3/watch", "{malformed", 0))
			}
			must(io.ReadAll(b.json("kv/put", &pb.PutRequest{Key: []byte("k"), Value: large[1:]})))
			next(large[1:])

			stranger := newBalancer(t, c, "alice")
			require.Contains(t, stranger.get("/health"), `"true"`)
			enableAuth(t, c.ClientAs(t, "root", c.Endpoints()[0]))
			require.Contains(t, stranger.put(nil), "permission denied")
			require.Empty(t, b.put(nil))
			require.Contains(t, b.get("/metrics"), "grpc_server_handled_total")
		})
	}
}
