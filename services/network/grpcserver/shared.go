package grpcserver

import (
	"cmp"
	"net"
	"net/http"
	"sync"

	"github.com/holdfastdb/holdfast/services/network/grpcserver/internal/h2split"
)

// sharedHTTP serves the plain HTTP requests on HTTP/2 connections, which it shares with gRPC. Its
// http.Server is never shut down gracefully: gRPC's GOAWAY drains each connection for both.
type sharedHTTP struct {
	config Config
	server *http.Server
	conns  *branch
	open   sync.WaitGroup // connections with a running HTTP server
}

func newSharedHTTP(config Config) *sharedHTTP {
	const streamsMax = 1 << 30
	h := &sharedHTTP{config: config, server: newHTTPServer(config), conns: newBranch(&net.UnixAddr{Net: "h2split"})}
	h.server.Protocols.SetUnencryptedHTTP2(true) // net/http cannot see the TLS below
	h.server.Handler = h2split.Handler(h.server.Handler)
	// Clients get only gRPC's settings, so these must be the same, except that Config.Options may give gRPC a smaller
	// stream window. h2split keeps the window of the connection.
	h.server.HTTP2 = &http.HTTP2Config{
		MaxConcurrentStreams: int(min(cmp.Or(config.StreamsMax, streamsMax), streamsMax)),
		MaxReadFrameSize:     h2split.FrameBytesMax, MaxReceiveBufferPerStream: streamWindow,
		MaxReceiveBufferPerConnection: h2split.HTTPWindow,
	}
	h.server.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			h.open.Done()
		}
	}
	return h
}

// share returns gRPC's side of an HTTP/2 connection.
func (h *sharedHTTP) share(c net.Conn) net.Conn {
	return h2split.New(c, h2split.Config{
		ReceiveWindow: connWindow, Grace: h.config.ConnectionGrace,
		Idle: func(idle bool) { setIdle(c, idle) },
		ServeHTTP: func(side net.Conn) {
			h.open.Add(1)
			if !h.conns.give(side) {
				h.open.Done()
			}
		},
	})
}

// close closes the HTTP side of all connections.
func (h *sharedHTTP) close() {
	_ = h.conns.Close()
	_ = h.server.Close()
}
