package overload

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// dialSmallBuffer returns a connection on which unread responses stay in the server and not in the kernels.
func dialSmallBuffer(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := host.Current().Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return conn, conn.(interface{ SetReadBuffer(int) error }).SetReadBuffer(64 << 10)
}

// jsonCall sends a request on a connection of its own, and returns a function that reads the next message.
type jsonCall func(t *testing.T, endpoint, path string, request object) (next func() ([]byte, error))

func overHTTP(t *testing.T, endpoint, path string, request object) func() ([]byte, error) {
	t.Helper()
	body, err := json.Marshal(request)
	require.NoError(t, err)
	r, err := http.NewRequest(http.MethodPost, endpoint+path, bytes.NewReader(body))
	require.NoError(t, err)
	conn, err := dialSmallBuffer(t.Context(), "tcp", framework.HostPort(t, endpoint))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, r.Write(conn))
	var messages *json.Decoder
	return func() ([]byte, error) {
		if messages == nil {
			response, err := http.ReadResponse(bufio.NewReader(conn), r)
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() {
				conn.Close() // or closing the body of a stream would wait for its end
				response.Body.Close()
			})
			messages = json.NewDecoder(response.Body)
		}
		var message json.RawMessage
		err := messages.Decode(&message)
		return message, err
	}
}

func overWebSocket(t *testing.T, endpoint, path string, request object) func() ([]byte, error) {
	t.Helper()
	dialer := websocket.Dialer{NetDialContext: dialSmallBuffer}
	conn, response, err := dialer.DialContext(t.Context(), "ws://"+framework.HostPort(t, endpoint)+path, nil)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.WriteJSON(request))
	return func() ([]byte, error) {
		_, message, err := conn.ReadMessage()
		return message, err
	}
}

// readLarge reads messages until one has the given size.
func readLarge(next func() ([]byte, error), bytes int) error {
	for {
		if message, err := next(); err != nil {
			return fmt.Errorf("no message of %d bytes: %w", bytes, err)
		} else if len(message) >= bytes {
			return nil
		}
	}
}

func TestUnreadJSONStaysWithinTheBudget(t *testing.T) {
	const calls, valueBytes, connectionBytes = 12, 1_000_000, 210 << 10
	get := func(n int) object { return object{"key": item(0), "limit": 1 + n} }
	watch := func(int) object { return object{"create_request": object{"key": item(0), "start_revision": 1}} }
	txn := func(n int) object {
		return object{"success": []object{{"request_put": object{"key": []byte("other")}}, {"request_range": get(n)}}}
	}
	for name, tc := range map[string]struct {
		call    jsonCall
		path    string
		request func(n int) object
	}{
		"get":             {overHTTP, "/v3/kv/range", get},
		"txn":             {overHTTP, "/v3/kv/txn", txn},
		"watch":           {overHTTP, "/v3/watch", watch},
		"WebSocket get":   {overWebSocket, "/v3/kv/range", get},
		"WebSocket watch": {overWebSocket, "/v3/watch", watch},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Parallel(t, func(t *testing.T) {
				c := framework.Standalone(t, framework.Options{})
				endpoint := c.Endpoints()[0]
				client := c.ClientAt(t, endpoint)
				putItems(t, client, 1, valueBytes)
				before, unread := liveHeap(), make([]func() ([]byte, error), calls)
				for n := range unread {
					unread[n] = tc.call(t, endpoint, tc.path, tc.request(n))
				}
				// Each response is held once, and not as JSON, which is a third larger.
				requireBounded(t, before, calls*(valueBytes+connectionBytes))
				requireSmallCallsArePrompt(t, client)
				began := time.Now()
				_, err := client.Get(t.Context(), string(item(0)))
				require.NoError(t, err)
				require.Less(t, time.Since(began), 200*time.Millisecond, "the queue has room for one more")

				var group errgroup.Group
				for _, next := range unread {
					group.Go(func() error { return readLarge(next, valueBytes) })
				}
				require.NoError(t, group.Wait())
				requireNoResponseIsHeld(t, endpoint)
			})
		})
	}
}

// One list fills the queue, and the overdue responses have room for only one.
func TestJSONThatIsNotReadIsClosedOnlyForOthers(t *testing.T) {
	for name, call := range map[string]jsonCall{"HTTP": overHTTP, "WebSocket": overWebSocket} {
		t.Run(name, func(t *testing.T) {
			sim.Parallel(t, func(t *testing.T) {
				const keys, valueBytes = 10, 1_000_000
				c := withLimit(t, framework.Standalone(t, framework.Options{}), "64MiB", "s1")
				endpoint := c.Endpoints()[0]
				all := func(n int) object { return object{"key": item(0), "range_end": item(keys), "limit": keys + n} }
				putItems(t, c.ClientAt(t, endpoint), keys, valueBytes)
				call(t, endpoint, "/v3/kv/range", all(0))
				time.Sleep(5 * time.Second)
				unread := call(t, endpoint, "/v3/kv/range", all(1))
				time.Sleep(40 * time.Second)
				require.Greater(t, held(t, endpoint, "large_responses"), float64(keys*valueBytes))
				require.Zero(t, metric(t, endpoint, "holdfast_proxy_slow_readers_closed_total"))

				require.NoError(t, readLarge(overHTTP(t, endpoint, "/v3/kv/range", all(2)), keys*valueBytes))
				require.Positive(t, metric(t, endpoint, "holdfast_proxy_slow_readers_closed_total"))
				require.Error(t, readLarge(unread, keys*valueBytes))
			})
		})
	}
}
