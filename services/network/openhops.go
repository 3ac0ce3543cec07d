package network

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// openHops tracks the inner hops of a process (its peer URLs and its connections to NATS) that let callers
// bypass the checks of the client ports. Those checks are auth and client certificates.
type openHops struct {
	mu sync.Mutex
	// verified and unverified are the peer URLs that require a certificate, and those that do not.
	verified, unverified []string
	names                []string        // other hops that do not authenticate
	version              api.AuthVersion // the highest seen
	authorities          []uint64        // of the cluster's proxies, sorted
	logged               []gap
}

// gap is one warning about an inner hop.
type gap struct{ problem, hop, remedy string }

// NoteOpenHop records a connection between services or to NATS that does not authenticate its other side, so
// that the Network can warn about it. It ignores an empty name.
func (n *Network) NoteOpenHop(name string) {
	n.open.mu.Lock()
	defer n.open.mu.Unlock()
	if name != "" {
		n.open.names = append(n.open.names, name)
	}
}

// SawAuth records the cluster's auth version. Each time auth becomes enabled, it logs a warning for every
// peer URL and NATS connection of this process that bypasses it. It does nothing on a nil Network.
func (n *Network) SawAuth(version api.AuthVersion) {
	if n == nil {
		return
	}
	n.open.mu.Lock()
	before := n.open.version
	n.open.version = max(before, version)
	n.open.mu.Unlock()
	if version > before {
		n.logGaps()
	}
}

// SawServices records the services of the cluster. If a proxy among them requires client certificates, it logs
// a warning for every peer URL and NATS connection of this process that bypasses that. It does nothing on a
// nil Network.
func (n *Network) SawServices(services []*consensusv1.Announcement) {
	if n == nil {
		return
	}
	var authorities []uint64
	for _, a := range services {
		authorities = append(authorities, a.GetClientAuthorities()...)
	}
	slices.Sort(authorities)
	authorities = slices.Compact(authorities)
	n.open.mu.Lock()
	changed := !slices.Equal(authorities, n.open.authorities)
	n.open.authorities = authorities
	n.open.mu.Unlock()
	if changed {
		n.logGaps()
	}
}

// Warnings describes each peer URL and NATS connection of this process that currently bypasses auth or client
// certificates, and each certificate that expires within 14 days, with the remedy. It returns nil on a nil
// Network.
func (n *Network) Warnings() (warnings []string) {
	if n == nil {
		return nil
	}
	warnings = n.stores.expiryWarnings(host.Now())
	n.open.mu.Lock()
	defer n.open.mu.Unlock()
	for _, g := range n.gaps() {
		warnings = append(warnings, strings.ToValidUTF8(fmt.Sprintf("%s (%s); %s", g.problem, g.hop, g.remedy), "?"))
	}
	return warnings
}

// logGaps logs the gaps that have appeared since the last call.
func (n *Network) logGaps() {
	n.open.mu.Lock()
	defer n.open.mu.Unlock()
	gaps := n.gaps()
	for _, g := range gaps {
		if !slices.Contains(n.open.logged, g) {
			n.logger.Warn(g.problem, "hop", g.hop, "remedy", g.remedy)
		}
	}
	n.open.logged = gaps
}

// gaps returns the current gaps. The caller holds n.open.mu.
func (n *Network) gaps() (gaps []gap) {
	authorities := append(n.ClientAuthorities(), n.open.authorities...)
	problem := "auth is enabled, but an inner hop is unauthenticated: %s bypasses all permissions"
	if !n.open.version.Enabled() {
		if len(authorities) == 0 {
			return nil
		}
		problem = "clients need a certificate, but an inner hop is unauthenticated: %s has direct access to all keys"
	}
	add := func(caller, remedy string, hops ...string) {
		for _, hop := range hops {
			gaps = append(gaps, gap{fmt.Sprintf(problem, caller), hop, remedy})
		}
	}
	const anyone = "anyone who can reach it"
	add(anyone, "use https in --listen-peer-urls, with --peer-cert-file, --peer-key-file, --peer-trusted-ca-file and --peer-client-cert-auth",
		n.open.unverified...)
	for _, name := range n.open.names {
		if strings.HasPrefix(name, "--bus-") {
			add(anyone, "set --bus-cert-file and --bus-key-file, and --bus-trusted-ca-file or --bus-users-file", name)
		} else {
			add(anyone, "secure the NATS servers, and set --nats-ca-file, and --nats-cert-file or --nats-creds-file", name)
		}
	}
	const ownCA = "set --peer-cert-allowed-cn to the names of the peer certificates, or --peer-trusted-ca-file to a CA that signs only those"
	switch {
	case len(n.open.verified) == 0, n.peer.restrictsNames():
	case n.peer.settings.TrustedCAFile == "":
		add("any holder of a publicly trusted certificate", ownCA, n.open.verified...)
	case trustsAny(n.peer.authorities(), authorities):
		add("a holder of a client certificate, whose CA it trusts,", ownCA, n.open.verified...)
	}
	return gaps
}
