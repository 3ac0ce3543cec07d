package network

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
)

// RefuseUsersAsPeers makes the peer ports refuse the client certificates of users without full access, for
// whose names limited returns true. It applies only with --client-cert-auth, and never to a certificate that
// may be a peer's. Call it before serving.
func (n *Network) RefuseUsersAsPeers(limited func(user string) bool) { n.limitedUser = limited }

// refuseClient returns an error if a caller on a peer port is a client that the client ports refuse or
// restrict. That can happen only if one CA signs both kinds of certificate.
func (n *Network) refuseClient(state tls.ConnectionState) error {
	clients := n.stores.get("client")
	if clients == nil || len(state.VerifiedChains) == 0 || n.mayBePeer(state.VerifiedChains[0][0]) {
		return nil
	}
	chains := slices.Concat(state.VerifiedChains...)
	if !slices.ContainsFunc(n.client.authorities(), func(ca *x509.Certificate) bool { return slices.ContainsFunc(chains, ca.Equal) }) {
		return nil
	}
	if user := chains[0].Subject.CommonName; n.ClientCertAuth() && n.limitedUser != nil && n.limitedUser(user) {
		return fmt.Errorf("the certificate identifies the user %q, who lacks the root role, "+
			"and a peer port accepts Raft messages: "+
			"if it is a peer's, list the names of all peer certificates in --peer-cert-allowed-cn", user)
	}
	return clients.CheckRevocation(state)
}

// mayBePeer reports whether a certificate could serve a peer URL, or has the name of this process's own.
func (n *Network) mayBePeer(c *x509.Certificate) bool {
	serves := len(c.ExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
	if serves && len(c.DNSNames)+len(c.IPAddresses) > 0 {
		return true
	}
	own, settings := n.peer.store.Certificates(), n.peer.settings
	return slices.ContainsFunc([]string{settings.CertFile, settings.ClientCertFile}, func(file string) bool {
		return len(own[file]) > 0 && own[file][0].Subject.CommonName == c.Subject.CommonName
	})
}
