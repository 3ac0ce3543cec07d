package grpcserver_test

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/network/grpcclient"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
)

// Members and services log the errors of their calls, so those must name the cause and the remedy.
func TestAnHTTP1ProxyIsNamed(t *testing.T) {
	_, address := open(t, grpcserver.Config{Internal: true}, echo{})
	for name, tc := range map[string]struct {
		start func(*httptest.Server)
		offer []string
	}{
		"plaintext":        {start: (*httptest.Server).Start},
		"TLS without h2":   {start: (*httptest.Server).StartTLS, offer: []string{"h2"}},
		"TLS without ALPN": {start: (*httptest.Server).StartTLS},
		"HTTP/2 only towards the caller": {
			start: func(s *httptest.Server) { s.EnableHTTP2 = true; s.StartTLS() }, offer: []string{"h2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			quiet := slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
			forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
			forward.Transport, forward.ErrorLog = &http.Transport{DisableKeepAlives: true}, quiet
			proxy := httptest.NewUnstartedServer(forward)
			proxy.Config.ErrorLog = quiet
			tc.start(proxy)
			defer proxy.Close()
			conn, err := grpcclient.Dial(grpcclient.Config{TLS: func(c net.Conn, _ string) *tls.Conn {
				return tls.Client(c, &tls.Config{InsecureSkipVerify: true, NextProtos: tc.offer})
			}}, proxy.URL)
			require.NoError(t, err)
			defer conn.Close()
			require.EventuallyWithT(t, func(c *assert.CollectT) { // a reset may overtake the response
				_, err := pb.NewTestServiceClient(conn).UnaryCall(t.Context(), &pb.SimpleRequest{})
				require.Equal(c, codes.Unavailable, status.Code(err), err)
				require.ErrorContains(c, err, "need HTTP/2")
				require.ErrorContains(c, err, "grpc_pass")
			}, time.Minute, 10*time.Millisecond)
		})
	}
}
