package gateway_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// etcd3gw parses each HTTP chunk of a watch as one JSON message, and stops at the first that is not.
func TestEachMessageOfAStreamIsOneChunk(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", framework.HostPort(t, c.Endpoints()[0]))
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(timeout)))
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.Endpoints()[0]+"/v3/watch",
		strings.NewReader(`{"create_request":{"key":"YQ=="}}`))
	require.NoError(t, err)
	require.NoError(t, request.Write(conn))

	raw := bufio.NewReader(conn)
	for line := ""; line != "\r\n"; { // the response's header
		line, err = raw.ReadString('\n')
		require.NoError(t, err)
	}
	nextChunk := func() string {
		var size int
		_, err := fmt.Fscanf(raw, "%x\r\n", &size)
		require.NoError(t, err)
		chunk := make([]byte, size+len("\r\n"))
		_, err = io.ReadFull(raw, chunk)
		require.NoError(t, err)
		require.True(t, json.Valid(chunk), "a chunk of %d bytes is not one message", size)
		require.Equal(t, "}\n", string(chunk[size-2:size]))
		return string(chunk)
	}
	require.Contains(t, nextChunk(), `"created"`)
	writer := c.Client(t)
	for _, size := range []int{1, 1400, 3000, 60_000, 100_000, 1_400_000, 1} {
		_, err := writer.Put(t.Context(), "a", strings.Repeat("v", size))
		require.NoError(t, err)
		require.Greater(t, len(nextChunk()), size)
	}
}
