package config

import (
	"errors"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRouted(t *testing.T) {
	for _, c := range []struct{ listen, route, want string }{
		{"http://0.0.0.0:4001", "10.0.0.7", "http://10.0.0.7:4001"},
		{"https://0.0.0.0:2379,unix://socket", "fd00::7", "https://[fd00::7]:2379"},
		{"http://127.0.0.1:2379", "10.0.0.7", ""},
		{"http://[::]:2379", "10.0.0.7", ""},
		{"unix://0.0.0.0:2379", "10.0.0.7", ""},
		{"http://0.0.0.0:2379", "", ""},
	} {
		route := func() (string, error) {
			if c.route == "" {
				return "", errors.New("no default route")
			}
			return c.route, nil
		}
		require.Equal(t, c.want, RoutedURL(NewURLs(Listen, c.listen), route), c.listen)
	}
}

// bound is a listener that has only a port.
type bound struct {
	net.Listener
	port int
}

func (b bound) Addr() net.Addr { return &net.TCPAddr{Port: b.port} }

func TestFillPorts(t *testing.T) {
	listen := NewURLs(Listen,
		"http://127.0.0.1:0", "http://127.0.0.1:2379", "http://127.0.0.2:0", "https://0.0.0.0:0")
	listeners := []net.Listener{bound{port: 40001}, bound{port: 2379}, bound{port: 40002}, bound{port: 40003}}
	advertised := NewURLs(Advertise, "http://127.0.0.2:0", "http://a:0", "http://b:80", "https://a:0")
	require.NoError(t, FillPorts(advertised, listen, listeners))
	require.Equal(t, "http://127.0.0.2:40002,http://a:40001,http://b:80,https://a:40003", advertised.String())
}
