package peerauth

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// Ports describes the listeners of a process.
type Ports struct {
	// UnverifiedPeers and VerifiedPeers are the peer URLs that require no certificate, and those that do.
	UnverifiedPeers, VerifiedPeers []string
	// PeerCAs is the CA bundle of VerifiedPeers, and PeerNames is set if they accept only listed names.
	PeerCAs   []*x509.Certificate
	PeerNames bool
	// UnverifiedAdmins are the admin URLs on the network that require no certificate.
	UnverifiedAdmins []string
	// Clients are the client URLs, and ClientCAs is the CA bundle of the client and admin URLs.
	Clients   []ClientPort
	ClientCAs []*x509.Certificate
}

// Members is what a consensus node knows about the other members. Its methods are called concurrently.
type Members interface {
	// At returns the IDs of the members that may run at one of the endpoints.
	At(endpoints []string) []uint64
	// Tokens returns the tokens that these members may have.
	Tokens(ids []uint64) []string
}

// Guard holds the proofs of one process, and checks those of its callers. It is safe for concurrent use. A nil
// Guard has no proofs and knows of no restriction.
type Guard struct {
	token   string
	members atomic.Pointer[Members]
	now     await.Value[*state]
	mu      sync.Mutex // serializes updates of now
}

// state is an immutable snapshot of what a Guard knows.
type state struct {
	Ports
	// standalone makes the process require a proof even if it has no secret.
	standalone  bool
	secrets     *certs.Watched[[]string] // nil without --cluster-secret-file
	authVersion api.AuthVersion
	// proxies has the restrictions of every proxy that has ever been seen, so that they outlast its restart.
	proxies Restriction

	// restriction and openPorts follow from the fields above.
	restriction Restriction
	openPorts   []*consensusv1.OpenPort
}

// New returns a Guard with a new token.
func New() *Guard {
	g := &Guard{token: rand.Text()}
	g.now.Store(&state{})
	return g
}

func (g *Guard) state() *state {
	if g == nil {
		return &state{}
	}
	return g.now.Load()
}

func (g *Guard) update(change func(*state)) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	next := *g.now.Load()
	change(&next)
	next.restriction = next.proxies.with(next.ownRestriction())
	next.restriction.Auth = next.authVersion.Enabled()
	next.openPorts = next.findOpenPorts()
	g.now.Store(&next)
}

// Token returns the token that this process accepts. Give it only to members.
func (g *Guard) Token() string {
	if g == nil {
		return ""
	}
	return g.token
}

// SetMembers supplies the tokens of the other members.
func (g *Guard) SetMembers(members Members) {
	if g != nil {
		g.members.Store(&members)
	}
}

// SetStandalone makes the peer ports require a proof whatever the settings are.
func (g *Guard) SetStandalone() { g.update(func(s *state) { s.standalone = true }) }

// SetPorts records the listeners. The caller must not change the slices afterwards.
func (g *Guard) SetPorts(ports Ports) { g.update(func(s *state) { s.Ports = ports }) }

// SawAuth records the cluster's auth version. It ignores an earlier one than it has seen.
func (g *Guard) SawAuth(version api.AuthVersion) {
	if version > g.state().authVersion {
		g.update(func(s *state) { s.authVersion = max(s.authVersion, version) })
	}
}

// SawServices records the restrictions that the proxies among the services announce.
func (g *Guard) SawServices(services []*consensusv1.Announcement) {
	if announced := announcedBy(services); !g.state().proxies.includes(announced) {
		g.update(func(s *state) { s.proxies = s.proxies.with(announced) })
	}
}

// Restriction returns how the cluster restricts its clients, as far as this process knows.
func (g *Guard) Restriction() Restriction { return g.state().restriction }

// OwnRestriction returns how the client ports of this process restrict their callers.
func (g *Guard) OwnRestriction() Restriction { return g.state().ownRestriction() }

// ShutsOut reports whether a caller who reaches this process at the local address may be refused as a client:
// clients are restricted, or this process serves them only at other addresses.
func (g *Guard) ShutsOut(local net.Addr) bool {
	s := g.state()
	return s.restriction.Any() || len(s.Clients) > 0 && !s.servesAnyoneAt(ipOf(local))
}

// OpenPorts returns the ports of this process that may bypass a restriction. The caller must not change them.
func (g *Guard) OpenPorts() []*consensusv1.OpenPort { return g.state().openPorts }

func (s *state) findOpenPorts() (ports []*consensusv1.OpenPort) {
	for _, url := range s.UnverifiedAdmins {
		ports = append(ports, &consensusv1.OpenPort{Url: url, Admin: true})
	}
	if s.requiresProof() {
		return ports
	}
	for _, url := range s.UnverifiedPeers {
		ports = append(ports, &consensusv1.OpenPort{Url: url})
	}
	if !s.PeerNames {
		for _, url := range s.VerifiedPeers {
			ports = append(ports, &consensusv1.OpenPort{Url: url, Authorities: authoritiesOf(s.PeerCAs)})
		}
	}
	return ports
}

func (s *state) requiresProof() bool { return s.standalone || s.secrets != nil }

// Exposed returns an error of kind failure.Config if a port of this process bypasses a restriction.
func (g *Guard) Exposed() error { return g.state().exposed() }

func (s *state) exposed() error {
	err := s.restriction.Check("this process", s.openPorts)
	if err == nil {
		return nil
	}
	if s.restriction.Auth {
		return failure.Wrap(failure.Config, "auth is enabled", err)
	}
	return failure.Wrap(failure.Config, "clients need a certificate", err)
}

// StopIfExposed returns the error of Exposed once there is one, or nil when ctx ends. catchUp, if not nil, must
// first wait until the process has the cluster's current state, because auth may have been disabled since.
func (g *Guard) StopIfExposed(ctx context.Context, catchUp func(context.Context) error) error {
	if g == nil {
		<-ctx.Done()
		return nil
	}
	for {
		_, found := await.Until(ctx, g.now.Watch, func(s *state) bool { return s.exposed() != nil })
		if !found || catchUp != nil && catchUp(ctx) != nil {
			return nil //nolint:nilerr // catchUp fails only while the process stops
		}
		if err := g.Exposed(); err != nil {
			return err
		}
	}
}

// provesMembership reports whether no client can have a certificate with these verified chains.
func (s *state) provesMembership(chains [][]*x509.Certificate) bool {
	if len(chains) == 0 || s.PeerNames {
		return len(chains) > 0
	}
	return len(s.PeerCAs) > 0 && !slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool {
		return s.restriction.admitsClientsOf(authorityOf(chain[len(chain)-1]))
	})
}
