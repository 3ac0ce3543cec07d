package e2e

import (
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// TestBalanced runs the cases that hold through any load balancer.
func TestBalanced(t *testing.T) {
	cases := slices.Concat(kvCases(), txnCases(), errorCases(), watchCases(), leaseCases(), streamCases(), balancerCases())
	startSystem(t, framework.Runtime{Start: framework.Balanced}).run(t, cases)
}

// TestForwardedConnections runs the cases that need a balancer that keeps a connection at one proxy, and serves
// HTTP/1 on the same port. That is so for Compose's default.
func TestForwardedConnections(t *testing.T) {
	cases := slices.Concat(watchResumeCases(), watchStreamCases(), watchEdgeCases(), halfCloseCases(), alarmCases())
	startSystem(t, framework.Runtime{Start: framework.Balanced}).run(t, cases)
}

// balancerCases work through the load balancer of every release, although etcd refuses them without TLS.
func balancerCases() []testCase {
	return []testCase{{name: "frequent pings", run: frequentPings}, {name: "JSON over HTTP2", run: jsonOverHTTP2}}
}

func frequentPings(t *testing.T, s *system) {
	conn, err := new(net.Dialer).DialContext(bounded(t), "tcp", framework.HostPort(t, s.Endpoints()[0]))
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(timeout)))
	_, err = io.WriteString(conn, http2.ClientPreface)
	require.NoError(t, err)
	framer := http2.NewFramer(conn, conn)
	require.NoError(t, framer.WriteSettings())
	for range 10 {
		require.NoError(t, framer.WritePing(false, [8]byte{}))
		for answered := false; !answered; {
			frame, err := framer.ReadFrame()
			require.NoError(t, err)
			require.NotEqual(t, http2.FrameGoAway, frame.Header().Type)
			answered = frame.Header().Type == http2.FramePing
		}
	}
}

func jsonOverHTTP2(t *testing.T, s *system) {
	transport := &http.Transport{Protocols: &http.Protocols{}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: timeout}
	response, err := client.Post(s.Endpoints()[0]+"/v3/kv/range", "application/json", strings.NewReader(`{"key":"YQ=="}`))
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusOK, response.StatusCode)
}
