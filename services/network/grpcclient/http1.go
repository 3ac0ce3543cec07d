package grpcclient

import (
	"bytes"
	"errors"
	"net"
	"strings"
)

var errHTTP1 = errors.New("the address speaks only HTTP/1, but members and services need HTTP/2: " +
	"if a reverse proxy is in between, make it forward gRPC (nginx: http2 and grpc_pass, not proxy_pass) or TCP")

// refusesHTTP2 reports whether a TLS handshake failed because the server does not offer h2. crypto/tls does not
// export the type of a received alert.
func refusesHTTP2(err error) bool {
	return strings.HasSuffix(err.Error(), "tls: no application protocol")
}

// http2Only is a connection whose first read fails with errHTTP1 if the server responds in HTTP/1. gRPC would
// report a frame that is too large. It does not support concurrent reads.
type http2Only struct {
	net.Conn
	checked bool
}

// Read reads from the connection.
func (c *http2Only) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.checked && n > 0 {
		if c.checked = true; bytes.HasPrefix(p[:n], []byte("HTTP/1.")) {
			return 0, errHTTP1
		}
	}
	return n, err
}
