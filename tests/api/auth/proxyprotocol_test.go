package auth

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const forgedAddress = "198.51.100.1"

// dialAs connects as a load balancer does for the client at ip.
func dialAs(ctx context.Context, ip, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		_, err = fmt.Fprintf(conn, "PROXY TCP4 %s 127.0.0.1 4000 2379\r\n", ip)
	}
	return conn, err
}

// postAs sends an HTTP request with forged headers for the client at ip.
func postAs(t *testing.T, ip, url string, config *tls.Config, http2 bool) error {
	t.Helper()
	transport := &http.Transport{
		TLSClientConfig: config, ForceAttemptHTTP2: http2,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dialAs(ctx, ip, address) },
	}
	defer transport.CloseIdleConnections()
	request := try(http.NewRequestWithContext(bounded(t), http.MethodPost, url, strings.NewReader(`{"key":"YQ=="}`))).ok(t)
	request.Header.Set("X-Forwarded-For", forgedAddress)
	request.Header.Set("Grpc-Metadata-X-Forwarded-For", forgedAddress)
	request.Header.Set("Origin", "https://other.example") // the console audits its refusal
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusBadRequest {
		// net/http closes the connection without reading the rest of the request, so a reset can end the body.
		body, err := io.ReadAll(response.Body)
		return errors.Join(fmt.Errorf("bad request: %s", body), err)
	}
	return nil
}

func TestProxyProtocolNamesTheClient(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"http://", "https://"} {
		t.Run(strings.TrimSuffix(scheme, "://"), func(t *testing.T) {
			ports := try(runner.FreePorts(t.Context(), "127.0.0.1")).ok(t)["n1"]
			clients := localAddress(ports.Admin)
			console := localAddress(ports.Peer)
			log := filepath.Join(t.TempDir(), "audit.log")
			c := framework.Standalone(t, framework.Options{TLS: scheme == "https://", Args: []string{
				"--listen-proxy-protocol-urls=http://" + clients, // it takes TLS from the ordinary port
				"--listen-console-proxy-protocol-urls=" + scheme + console,
				"--listen-console-urls=" + scheme + localAddress(ports.Metrics),
				"--proxy-protocol-from=localhost", "--trusted-forwarders=0.0.0.0/0", "--audit-log=" + log,
			}})
			transport := insecure.NewCredentials()
			if c.Credentials != nil {
				transport = credentials.NewTLS(c.TLSConfig(t, ""))
				require.Error(t, postAs(t, forgedAddress, "http://"+clients+"/v3/kv/put", nil, false))
			}
			require.Error(t, postAs(t, forgedAddress, c.Endpoints()[0]+"/v3/kv/put", c.TLSConfig(t, ""), false),
				"the ordinary port takes no header")

			conn := try(grpc.NewClient("passthrough:///"+clients, grpc.WithTransportCredentials(transport),
				grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
					return dialAs(ctx, "192.0.2.1", address)
				}))).ok(t)
			defer conn.Close()
			newClient(conn, "x-forwarded-for", forgedAddress).put(t, "key").ok(t)
			require.NoError(t, postAs(t, "192.0.2.2", scheme+clients+"/v3/kv/put", c.TLSConfig(t, ""), false))
			require.NoError(t, postAs(t, "192.0.2.3", scheme+clients+"/v3/kv/put", c.TLSConfig(t, ""), true))
			require.NoError(t, postAs(t, "192.0.2.4", scheme+console+"/api/login", c.TLSConfig(t, ""), false))

			c.Stop(t)
			lines := string(try(os.ReadFile(log)).ok(t))
			for i := range 4 {
				require.Contains(t, lines, fmt.Sprintf(`"192.0.2.%d:4000"`, i+1))
			}
			require.NotContains(t, lines, forgedAddress)
		})
	}
}
