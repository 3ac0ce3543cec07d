package access

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/holdfastdb/holdfast/services/config"
)

func TestWhichConnectionsReachKeys(t *testing.T) {
	arrivals := []struct {
		name  string
		local net.Addr
		tls   *tls.ConnectionState
	}{
		{"socket", &net.UnixAddr{Net: "unix", Name: "/run/console"}, nil},
		{"loopback", &net.TCPAddr{IP: net.IPv6loopback}, nil},
		{"network", &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, &tls.ConnectionState{}},
		{"certificate", &net.TCPAddr{}, &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{}}}}},
	}
	for _, c := range []struct {
		clientURLs   string
		certificates bool
		want         string
	}{
		{"http://0.0.0.0:2379", false, "socket loopback network certificate"},
		{"https://192.0.2.1:2379", false, "socket loopback network certificate"},
		{"http://localhost:2379", false, "socket loopback certificate"},
		{"https://0.0.0.0:2379,http://127.0.0.1:4001", true, "socket loopback certificate"},
		{"unix:///run/clients", false, "socket certificate"},
		{"https://127.0.0.1:2379,unixs:///run/clients", true, "certificate"},
	} {
		reach := ReachOf(config.NewURLs(config.Listen, strings.Split(c.clientURLs, ",")...).List(), c.certificates)
		var admitted []string
		for _, a := range arrivals {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, a.local)
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
			if r.TLS = a.tls; reach.Check(r) == nil {
				admitted = append(admitted, a.name)
			}
		}
		assert.Equal(t, c.want, strings.Join(admitted, " "), c.clientURLs)
	}
}
