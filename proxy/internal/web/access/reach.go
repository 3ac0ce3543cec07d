package access

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// Reach says from where the client port accepts a caller that has no certificate. Each value includes the
// lower ones.
type Reach uint8

const (
	// Nowhere means that every client needs a certificate.
	Nowhere Reach = iota
	// Socket means only through a Unix socket.
	Socket
	// Machine means from this machine.
	Machine
	// Network means from other machines too.
	Network
)

// ReachOf returns the widest Reach of the listen URLs. certificates says whether those with TLS require one.
func ReachOf(urls []url.URL, certificates bool) Reach {
	widest := Nowhere
	for _, u := range urls {
		if !certificates || u.Scheme != "https" && u.Scheme != "unixs" {
			widest = max(widest, reachOf(u.Scheme, u.Hostname()))
		}
	}
	return widest
}

func reachOf(scheme, host string) Reach {
	switch ip, _ := netip.ParseAddr(host); { // a name gives the zero address
	case strings.HasPrefix(scheme, "unix"):
		return Socket
	case ip.IsLoopback(), strings.EqualFold(host, "localhost"):
		return Machine
	}
	return Network
}

// Check returns an error that names the remedy, unless the sender of a request could also use the client port:
// it has presented a verified certificate, or it has connected from within the Reach.
func (limit Reach) Check(r *http.Request) error {
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		return nil
	}
	arrival := Network
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		host, _, _ := net.SplitHostPort(local.String()) // a Unix socket has none
		arrival = reachOf(local.Network(), host)
	}
	const refusal = "holdfast: this URL gives no access to keys, because the client port "
	switch {
	case arrival <= limit:
		return nil
	case limit == Nowhere:
		return errors.New(refusal + "requires a certificate: serve it with https")
	case limit == Socket:
		return errors.New(refusal + "is open only on a Unix socket: serve it on one, or require client certificates")
	}
	return errors.New(refusal + "is open only to its own machine: use a loopback address, or require client certificates")
}
