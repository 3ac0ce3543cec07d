package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

// Config names the files and rules of one role, such as the client or the peer side of a member.
// Every field is optional, but a server needs a certificate.
type Config struct {
	// CertFile and KeyFile hold the PEM certificate chain and private key to present.
	CertFile, KeyFile string
	// Certificate is what a server presents if CertFile is empty. It never changes.
	Certificate *tls.Certificate
	// ClientCertFile and ClientKeyFile replace CertFile and KeyFile for outgoing connections.
	ClientCertFile, ClientKeyFile string
	// CAFile holds the PEM certificates that the other side is verified against. If empty, the
	// system's are used.
	CAFile string
	// CRLFile holds revocation lists, in DER or PEM. Certificates are matched by issuer and serial
	// number. As in etcd, the signature and dates of a list are not checked.
	CRLFile string
	// RequireClientCert makes a server demand and verify a certificate from every client.
	RequireClientCert bool
	// SkipServerVerification makes a client accept a server certificate of any issuer and name.
	SkipServerVerification bool
	// AllowedCNs, if not empty, lists the common names accepted from the other side.
	// AllowedHostnames does the same for subject alternative names.
	AllowedCNs, AllowedHostnames []string
	// Peers is set if the other side has the same kind of settings. A new certificate that these settings would
	// refuse is then not loaded. ServerNames are the names by which the peers dial this process, if they do.
	Peers       bool
	ServerNames []string
	// CipherSuites, MinVersion and MaxVersion are as in tls.Config. MinVersion defaults to TLS 1.2.
	CipherSuites           []uint16
	MinVersion, MaxVersion uint16
}

// Store holds the current contents of the files of a Config. It is safe for concurrent use.
type Store struct {
	config Config
	// Each of these is nil if its file is not configured.
	server, client *ownPair
	trusted        *Watched[bundle]
	revoked        *Watched[revocations]
}

// Load reads the files of config. It fails if a file is missing or invalid, a key does not match
// its certificate, or a certificate to present has expired. The error names the file and is of kind
// failure.Config. logger receives the results of later reloads.
func Load(config Config, logger *slog.Logger) (*Store, error) {
	s := &Store{config: config}
	serverRules, clientRules := s.rules(true, config.ClientCertFile == ""), s.rules(false, true)
	var err error
	if s.server, err = watchKeyPair(logger, serverRules, config.CertFile, config.KeyFile); err != nil {
		return nil, err
	}
	if s.client, err = watchKeyPair(logger, clientRules, config.ClientCertFile, config.ClientKeyFile); err != nil {
		return nil, err
	}
	if config.CAFile != "" {
		if s.trusted, err = Watch(logger, parseBundle, config.CAFile); err != nil {
			return nil, err
		}
	}
	if config.CRLFile != "" {
		if s.revoked, err = Watch(logger, parseCRL, config.CRLFile); err != nil {
			return nil, err
		}
		s.revoked.Consequence = "new connections are refused until the revocation list is valid"
	}
	for _, pair := range s.ownPairs() {
		if _, err := s.checkTrust(pair); err != nil {
			logger.Warn("the peer certificate works only if the peers trust other CAs than this process", "error", err)
		}
	}
	return s, nil
}

func watchKeyPair(logger *slog.Logger, rules []rule, certFile, keyFile string) (*ownPair, error) {
	switch {
	case certFile == "" && keyFile == "":
		return nil, nil
	case keyFile == "":
		return nil, failure.New(failure.Config, "the certificate "+certFile+" is given without its key file")
	case certFile == "":
		return nil, failure.New(failure.Config, "the key "+keyFile+" is given without its certificate file")
	}
	pair := &ownPair{rules: rules}
	var err error
	pair.Watched, err = Watch(logger, pair.parse, certFile, keyFile)
	return pair, err
}

// ServerConfig returns a configuration for a listener that offers the given ALPN protocols, in
// order of preference. Each handshake uses the current files, so the configuration can be kept.
// Changes to its fields have no effect.
func (s *Store) ServerConfig(protocols ...string) *tls.Config {
	config := s.currentServerConfig(protocols)
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return s.currentServerConfig(protocols), nil
	}
	return config
}

func (s *Store) currentServerConfig(protocols []string) *tls.Config {
	config := s.baseConfig()
	config.NextProtos = protocols
	// A resumed session would keep a certificate or CA in effect after its replacement.
	config.SessionTicketsDisabled = true
	if s.server != nil {
		config.Certificates = []tls.Certificate{*s.server.Get().certificate}
	} else if s.config.Certificate != nil {
		config.Certificates = []tls.Certificate{*s.config.Certificate}
	}
	if s.config.RequireClientCert {
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, s.pool()
	}
	return config
}

// ClientConfig returns a new configuration for outgoing connections, which the caller may modify.
// The caller sets ServerName, unless its library does. RootCAs is the CA bundle at the time of the
// call, so call ClientConfig for each connection; the certificate and revocation list stay current.
func (s *Store) ClientConfig() *tls.Config {
	config := s.baseConfig()
	config.RootCAs, config.InsecureSkipVerify = s.pool(), s.config.SkipServerVerification
	if pair := cmp.Or(s.client, s.server); pair != nil {
		// Unlike Certificates, this also presents a certificate of a CA that the server does not list,
		// so that the server reports the wrong CA instead of a missing certificate.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return pair.Get().certificate, nil
		}
	}
	return config
}

func (s *Store) baseConfig() *tls.Config {
	return &tls.Config{
		MinVersion: max(s.config.MinVersion, tls.VersionTLS12), MaxVersion: s.config.MaxVersion,
		CipherSuites: s.config.CipherSuites, VerifyConnection: s.verifyHandshake,
	}
}

func (s *Store) pool() *x509.CertPool {
	if s.trusted == nil {
		return nil
	}
	return s.trusted.Get().pool
}

// verifyHandshake is Verify for a new connection. That also needs a readable revocation list, because the
// previous list may lack a revocation. Closing the open connections too would turn a bad file into an outage.
func (s *Store) verifyHandshake(state tls.ConnectionState) error {
	if s.revoked != nil {
		if err := s.revoked.Err(); err != nil {
			return err
		}
	}
	return s.Verify(state)
}

// Verify checks the other side's certificates against the current revocation list and the allowed
// names. Every handshake includes this check; call Verify to repeat it for an open connection. A
// connection without certificates passes.
func (s *Store) Verify(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	if err := s.CheckRevocation(state); err != nil {
		return err
	}
	leaf := state.PeerCertificates[0]
	if names := s.config.AllowedCNs; len(names) > 0 && !slices.Contains(names, leaf.Subject.CommonName) {
		return fmt.Errorf("the certificate's common name %q is not one of the allowed names %q", leaf.Subject.CommonName, names)
	}
	covered := func(name string) bool { return leaf.VerifyHostname(name) == nil }
	if names := s.config.AllowedHostnames; len(names) > 0 && !slices.ContainsFunc(names, covered) {
		return fmt.Errorf("the certificate %q is not valid for any of the allowed host names %q", leaf.Subject, names)
	}
	return nil
}

// CheckRevocation is the part of Verify that applies the revocation list.
func (s *Store) CheckRevocation(state tls.ConnectionState) error {
	if s.revoked == nil {
		return nil
	}
	revoked := s.revoked.Get()
	for _, c := range slices.Concat(state.PeerCertificates, slices.Concat(state.VerifiedChains...)) {
		if revoked.has(c) {
			return fmt.Errorf("the certificate %q with serial number %x is revoked by %s", c.Subject, c.SerialNumber, s.config.CRLFile)
		}
	}
	return nil
}

// Certificates returns the certificates in use by file name: the chains to present and the CA
// bundle. It also reloads every file that is due. The caller must not modify the certificates.
func (s *Store) Certificates() map[string][]*x509.Certificate {
	byFile := map[string][]*x509.Certificate{}
	if s.trusted != nil {
		byFile[s.config.CAFile] = s.trusted.Get().certificates
	}
	if s.server != nil {
		byFile[s.config.CertFile] = s.server.Get().chain
	}
	if s.client != nil {
		byFile[s.config.ClientCertFile] = s.client.Get().chain
	}
	if s.revoked != nil {
		s.revoked.Get()
	}
	return byFile
}
