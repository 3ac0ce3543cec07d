package network

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/peerauth"
)

// ports records the listeners of a process for its guard.
type ports struct {
	mu    sync.Mutex
	known peerauth.Ports
}

// Guard returns the guard of the peer ports, or nil for a nil Network.
func (n *Network) Guard() *peerauth.Guard {
	if n == nil {
		return nil
	}
	return n.guard
}

// ListenPeers binds URLs for members and services, which have file descriptors reserved for them. A
// caller's certificate must match the caller's address.
func (n *Network) ListenPeers(ctx context.Context, urls *config.URLs) ([]net.Listener, error) {
	n.peer.warnPlaintext(urls)
	n.recordPorts(func(p *peerauth.Ports) { // a member binds the same URLs again after waiting to join
		p.UnverifiedPeers = slices.DeleteFunc(urls.Strings(), n.peer.verifiesCallersAt)
		p.VerifiedPeers = slices.DeleteFunc(urls.Strings(), func(url string) bool { return !n.peer.verifiesCallersAt(url) })
	})
	return n.listen(ctx, urls, n.files.ListenPeers, n.peer, true)
}

// ListenAdmin is like Listen, for the admin URLs of a consensus node.
func (n *Network) ListenAdmin(ctx context.Context, urls *config.URLs) ([]net.Listener, error) {
	listeners, err := n.Listen(ctx, urls)
	n.recordPorts(func(p *peerauth.Ports) {
		p.UnverifiedAdmins = slices.DeleteFunc(urls.Strings(), func(url string) bool {
			socket, _ := config.ParseSocket(url) // Listen reports the error
			return socket.Network == "unix" || n.client.verifiesCallersAt(url)
		})
	})
	return listeners, err
}

// ServesClientsOn records listeners from Listen or ListenWith as client ports. It does nothing on a nil Network.
func (n *Network) ServesClientsOn(listeners []net.Listener) {
	if n == nil {
		return
	}
	n.recordPorts(func(p *peerauth.Ports) {
		for _, l := range listeners {
			_, secure := l.(*tlsListener)
			port := peerauth.ClientPort{Address: l.Addr(), Verified: secure && n.client.verifiesCallers()}
			p.Clients = append(slices.Clip(p.Clients), port)
		}
	})
}

// recordPorts passes a change of the listeners to the guard, along with the current CA bundles.
func (n *Network) recordPorts(change func(*peerauth.Ports)) {
	n.ports.mu.Lock()
	defer n.ports.mu.Unlock()
	p := &n.ports.known
	change(p)
	p.PeerCAs, p.PeerNames, p.ClientCAs = n.peer.authorities(), n.peer.restrictsNames(), n.client.authorities()
	n.guard.SetPorts(*p)
}

// AddWarning adds a source for Warnings, which returns "" while it has none. Call it before serving.
func (n *Network) AddWarning(warning func() string) { n.warnings = append(n.warnings, warning) }

// Warnings describes each certificate that expires within 14 days, each credential file that cannot be used, and
// what the sources of AddWarning report. It returns nil on a nil Network.
func (n *Network) Warnings() []string {
	if n == nil {
		return nil
	}
	warnings := append(n.stores.expiryWarnings(host.Now()), n.stores.problems()...)
	for _, source := range n.warnings {
		if warning := source(); warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}
