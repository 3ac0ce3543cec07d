package peerauth

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// Restriction describes what a client needs to use a cluster.
type Restriction struct {
	// Auth is set while auth is enabled, and Certificates if some clients need a certificate.
	Auth, Certificates bool
	// Authorities has hashes that identify the CAs of the clients' certificates, sorted.
	Authorities []uint64
}

// Any reports whether clients are restricted at all.
func (r Restriction) Any() bool { return r.Auth || r.Certificates }

func (r Restriction) with(other Restriction) Restriction {
	return Restriction{
		Auth: r.Auth || other.Auth, Certificates: r.Certificates || other.Certificates,
		Authorities: slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Authorities, other.Authorities)))),
	}
}

func (r Restriction) includes(other Restriction) bool {
	both := r.with(other)
	return both.Auth == r.Auth && both.Certificates == r.Certificates && len(both.Authorities) == len(r.Authorities)
}

// Announce writes a proxy's restriction into its announcement.
func (r Restriction) Announce(a *consensusv1.Announcement) {
	a.ClientAuthorities = r.Authorities
	a.CertificatesOptional = len(r.Authorities) > 0 && !r.Certificates
}

func announcedBy(services []*consensusv1.Announcement) (r Restriction) {
	for _, a := range services {
		if authorities := a.GetClientAuthorities(); len(authorities) > 0 {
			r = r.with(Restriction{Certificates: !a.GetCertificatesOptional(), Authorities: authorities})
		}
	}
	return r
}

// addSecret has the order in which no caller is refused, also during an upgrade.
const addSecret = "give every process the same --cluster-secret-file: first the proxies, " +
	"then the watch-hubs and lease-services, and the nodes last"

// Check returns an error that names the remedy if one of the ports of the named process bypasses r.
func (r Restriction) Check(process string, ports []*consensusv1.OpenPort) error {
	for _, port := range ports {
		switch url, trusted := port.GetUrl(), port.GetAuthorities(); {
		case port.GetAdmin() && r.Certificates:
			return fmt.Errorf("the admin URL %s of %s serves all keys without a client certificate: "+
				"use https in its --listen-admin-urls, with --cert-file, --key-file and --trusted-ca-file", url, process)
		case port.GetAdmin(), !r.Any():
		case len(trusted) == 0:
			return fmt.Errorf("the peer URL %s of %s serves all keys to any caller: use peer certificates from a CA "+
				"that signs no client's, or %s", url, process, addSecret)
		case !slices.ContainsFunc(trusted, func(ca *consensusv1.Authority) bool { return !r.admitsClientsOf(ca) }):
			return fmt.Errorf("the peer URL %s of %s serves all keys to any client with a certificate: use a peer "+
				"CA of its own or --peer-cert-allowed-cn, or %s", url, process, addSecret)
		}
	}
	return nil
}

// CheckCluster is Check for the nodes that have sent the topologies, and for their services.
func (r Restriction) CheckCluster(topologies ...*consensusv1.Topology) error {
	for _, t := range topologies {
		r = r.with(announcedBy(t.GetServices()))
	}
	for _, t := range topologies {
		if err := r.Check(fmt.Sprintf("member %x", t.GetMemberId()), t.GetOpenPorts()); err != nil {
			return err
		}
		for _, a := range t.GetServices() {
			if err := r.Check(fmt.Sprintf("%q", a.GetName()), a.GetOpenPorts()); err != nil {
				return err
			}
		}
	}
	return nil
}

// admitsClientsOf reports whether trusting the CA accepts the certificates of clients.
func (r Restriction) admitsClientsOf(ca *consensusv1.Authority) bool {
	return slices.ContainsFunc(ca.GetHashes(), func(hash uint64) bool { return slices.Contains(r.Authorities, hash) })
}

// authorityOf returns the hashes under which a CA appears in Restriction.Authorities: as a CA of clients, or as the
// parent of one.
func authorityOf(ca *x509.Certificate) *consensusv1.Authority {
	return &consensusv1.Authority{Hashes: []uint64{
		hashOf(ca.RawSubjectPublicKeyInfo), hashOf(ca.RawSubject, ca.SubjectKeyId), hashOf(ca.RawSubject),
	}}
}

func authoritiesOf(bundle []*x509.Certificate) (authorities []*consensusv1.Authority) {
	for _, ca := range bundle {
		authorities = append(authorities, authorityOf(ca))
	}
	return authorities
}

func hashOf(parts ...[]byte) uint64 {
	sum := sha256.Sum256(slices.Concat(parts...))
	return binary.BigEndian.Uint64(sum[:])
}

// ClientPort is one client URL.
type ClientPort struct {
	// Address is the address that it is bound to.
	Address net.Addr
	// Verified is set if it requires a certificate.
	Verified bool
}

func (p Ports) ownRestriction() (r Restriction) {
	for _, ca := range p.ClientCAs {
		r.Authorities = append(r.Authorities, hashOf(ca.RawSubjectPublicKeyInfo))
		if !bytes.Equal(ca.RawIssuer, ca.RawSubject) {
			r.Authorities = append(r.Authorities, hashOf(ca.RawIssuer, ca.AuthorityKeyId))
		}
	}
	slices.Sort(r.Authorities)
	r.Certificates = slices.ContainsFunc(p.Clients, func(c ClientPort) bool {
		return c.Verified && !p.servesAnyoneAt(ipOf(c.Address))
	})
	return r
}

// servesAnyoneAt reports whether each caller who reaches the local IP address also reaches a client URL that requires
// no certificate. A caller on this machine reaches every IP address, but perhaps no Unix socket.
func (p Ports) servesAnyoneAt(local netip.Addr) bool {
	return slices.ContainsFunc(p.Clients, func(c ClientPort) bool {
		ip := ipOf(c.Address)
		onThisMachine := local.IsLoopback() || !local.IsValid()
		return !c.Verified && ip.IsValid() && (ip == local || ip.IsUnspecified() || onThisMachine)
	})
}

// ipOf returns the IP address of a TCP address, and the zero value for any other.
func ipOf(address net.Addr) netip.Addr {
	if tcp, ok := address.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
