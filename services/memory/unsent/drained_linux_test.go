package unsent

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/network/grpcserver"
)

func TestDrainedGrowsWhileABacklogIsRead(t *testing.T) {
	listeners, err := grpcserver.NewFiles(slog.New(slog.DiscardHandler)).Listen(t.Context(), "127.0.0.1:0")
	require.NoError(t, err)
	defer listeners[0].Close()
	client, err := net.Dial("tcp", listeners[0].Addr().String())
	require.NoError(t, err)
	defer client.Close()
	server, err := listeners[0].Accept()
	require.NoError(t, err)
	defer server.Close()
	conn := tls.Server(server, &tls.Config{})

	_, err = server.Write([]byte("ping"))
	require.NoError(t, err)
	_, err = io.CopyN(io.Discard, client, 4)
	require.NoError(t, err)
	require.Zero(t, drained(conn), "there is no backlog")
	require.Zero(t, drained(nil))

	go func() {
		for data := make([]byte, 1<<20); ; {
			if _, err := server.Write(data); err != nil {
				return
			}
		}
	}()
	var before int64
	require.Eventually(t, func() bool { before = drained(conn); return before > 0 }, time.Minute, time.Millisecond)
	require.Eventually(t, func() bool {
		_, err := io.CopyN(io.Discard, client, 32<<10)
		return err == nil && drained(conn) > before
	}, time.Minute, time.Millisecond)
}
