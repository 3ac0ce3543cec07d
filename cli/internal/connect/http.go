package connect

import (
	"cmp"
	"context"
	"net"
	"net/http"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// Get sends an HTTP/1.1 request for path to an endpoint, which need not be one of the client's. It
// uses the client's TLS settings, does not log in and follows no redirect. The caller closes the
// response's body.
func (c *Client) Get(ctx context.Context, endpoint, path string) (*http.Response, error) {
	socket, err := config.ParseSocket(c.dialer.address(endpoint))
	if err != nil {
		return nil, err
	}
	scheme, authority := "http", socket.Address
	if socket.TLS {
		scheme = "https"
	}
	if socket.Network == "unix" {
		authority = "localhost"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+authority+path, nil)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return host.Current().Dial(ctx, socket.Network, socket.Address)
	}}
	if socket.TLS {
		transport.TLSClientConfig = c.dialer.store.ClientConfig()
		transport.TLSClientConfig.ServerName = cmp.Or(c.dialer.serverName, request.URL.Hostname())
	}
	return transport.RoundTrip(request)
}
