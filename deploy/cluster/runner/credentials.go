package runner

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/holdfastdb/holdfast/services/network/certs"
)

// Credentials are the certificates of a cluster with mutual TLS on every port but those for metrics. Clients
// and peers have separate CAs, so a client's certificate is not accepted on connections between services.
type Credentials struct {
	// ClientCA signs the certificates of client ports and of clients, and PeerCA those of connections between
	// services and to NATS.
	ClientCA, PeerCA *certs.Authority
	// The remaining fields are paths. All processes share the two certificates.
	ClientCAFile, ServerCertFile, ServerKeyFile string
	PeerCAFile, PeerCertFile, PeerKeyFile       string
}

// NewCredentials creates two CAs and the processes' certificates, which are valid for localhost and
// hosts, and writes them to dir.
func NewCredentials(dir string, hosts ...string) (*Credentials, error) {
	path := func(name string) string { return filepath.Join(dir, name) }
	c := &Credentials{
		ClientCAFile: path("client-ca.crt"), ServerCertFile: path("server.crt"), ServerKeyFile: path("server.key"),
		PeerCAFile: path("peer-ca.crt"), PeerCertFile: path("peer.crt"), PeerKeyFile: path("peer.key"),
	}
	var clientErr, peerErr error
	c.ClientCA, clientErr = certs.NewAuthority(certs.Request{CommonName: "Holdfast client CA"})
	c.PeerCA, peerErr = certs.NewAuthority(certs.Request{CommonName: "Holdfast peer CA"})
	if err := errors.Join(clientErr, peerErr); err != nil {
		return nil, err
	}
	hosts = slices.Concat([]string{"localhost", "127.0.0.1", "::1"}, hosts)
	server, serverErr := c.ClientCA.Issue(certs.Request{CommonName: "holdfast-server", Hosts: hosts})
	peer, peerErr := c.PeerCA.Issue(certs.Request{CommonName: "holdfast-peer", Hosts: hosts})
	if err := errors.Join(serverErr, peerErr); err != nil {
		return nil, err
	}
	err := errors.Join(
		c.ClientCA.Pair().Write(c.ClientCAFile, path("client-ca.key")), server.Write(c.ServerCertFile, c.ServerKeyFile),
		c.PeerCA.Pair().Write(c.PeerCAFile, path("peer-ca.key")), peer.Write(c.PeerCertFile, c.PeerKeyFile))
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Flags returns the TLS flags for a Holdfast process or etcd.
func (c *Credentials) Flags() []string {
	return []string{
		"--cert-file", c.ServerCertFile, "--key-file", c.ServerKeyFile,
		"--trusted-ca-file", c.ClientCAFile, "--client-cert-auth=true",
		"--peer-cert-file", c.PeerCertFile, "--peer-key-file", c.PeerKeyFile,
		"--peer-trusted-ca-file", c.PeerCAFile, "--peer-client-cert-auth=true",
	}
}

// ClientConfig returns the configuration of a client with a new certificate. With auth enabled,
// commonName is its user; an empty one gives access to the port but no identity.
func (c *Credentials) ClientConfig(commonName string) (*tls.Config, error) {
	pair, err := c.ClientCA.Issue(certs.Request{CommonName: commonName})
	if err != nil {
		return nil, err
	}
	certificate, err := pair.TLS()
	if err != nil {
		return nil, fmt.Errorf("parse the certificate of %q: %w", commonName, err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.ClientCA.Pair().Cert)
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{certificate}}, nil
}
