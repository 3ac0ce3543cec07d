package grpcserver

import (
	"io"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// Who opens connections and is silent keeps nobody else out: the oldest of them makes room.
func TestSilentConnectionsMakeRoom(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	m := newMux(slog.New(slog.DiscardHandler), listener)
	var clients []net.Conn
	for range m.sniffsMax + 1 {
		client, server := net.Pipe()
		clients = append(clients, client)
		m.admit(server)
	}
	_, err = clients[0].Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	go func() { _, _ = clients[m.sniffsMax].Write([]byte("GET / HTTP/1.1\r\n\r\n")) }()
	conn, err := m.http1.Accept()
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	m.close()
	m.pending.Wait()
}
