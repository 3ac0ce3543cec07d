package network

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// role is the client or the peer side of a process's TLS settings.
type role struct {
	name   string // "client" or "peer"
	prefix string // of the role's flags
	logger *slog.Logger
	stores *stores

	settings config.TLSRole
	common   config.TLS
	dataDir  string
	// store serves the listeners. It is nil until it is needed.
	store *certs.Store
	// refuse, if set, is a further check of the listeners' callers.
	refuse func(tls.ConnectionState) error
}

func (n *Network) newRoles(settings config.TLS, dataDir string) (client, peer *role) {
	newRole := func(name, prefix string, own config.TLSRole) *role {
		r := &role{name: name, prefix: prefix, logger: n.logger, stores: n.stores, settings: own, common: settings, dataDir: dataDir}
		r.resolveConflicts()
		return r
	}
	return newRole("client", "--", settings.Client), newRole("peer", "--peer-", settings.Peer)
}

// resolveConflicts removes the settings that etcd ignores. config.Set.CheckRestrictions has refused
// those that restrict callers.
func (r *role) resolveConflicts() {
	s := &r.settings
	if s.AutoTLS && s.CertFile != "" {
		r.logger.Warn(fmt.Sprintf("%[1]sauto-tls is ignored because %[1]scert-file is set", r.prefix))
		s.AutoTLS = false
	}
	if s.AutoTLS {
		*s = config.TLSRole{AutoTLS: true}
	}
}

// verifiesCallers reports whether the role's TLS listeners require a certificate. As in etcd, a CA
// bundle alone has that effect.
func (r *role) verifiesCallers() bool {
	return r.settings.ClientCertAuth || r.settings.TrustedCAFile != ""
}

func (r *role) verifiesCallersAt(url string) bool { return usesTLS(url) && r.verifiesCallers() }

func (r *role) restrictsNames() bool {
	return len(r.settings.AllowedCNs)+len(r.settings.AllowedHostnames) > 0
}

// authorities returns the role's current CA bundle, or nil if it has loaded none.
func (r *role) authorities() []*x509.Certificate {
	if store := r.stores.get(r.name); store != nil {
		return store.Certificates()[r.settings.TrustedCAFile]
	}
	return nil
}

// warnPlaintext warns about the URLs to which the role's TLS settings do not apply.
func (r *role) warnPlaintext(urls *config.URLs) {
	plain := slices.DeleteFunc(urls.Strings(), usesTLS)
	if len(plain) > 0 && (r.settings.CertFile != "" || r.settings.AutoTLS || r.verifiesCallers()) {
		r.logger.Warn(r.name+" TLS is configured, but these URLs accept any caller in plaintext: use https or unixs", "urls", plain)
	}
}

func (r *role) certsConfig() certs.Config {
	s := r.settings
	return certs.Config{
		CertFile: s.CertFile, KeyFile: s.KeyFile, ClientCertFile: s.ClientCertFile, ClientKeyFile: s.ClientKeyFile,
		CAFile: s.TrustedCAFile, CRLFile: s.CRLFile, RequireClientCert: r.verifiesCallers(), SkipServerVerification: s.AutoTLS,
		AllowedCNs: s.AllowedCNs, AllowedHostnames: s.AllowedHostnames,
		CipherSuites: r.common.CipherSuites, MinVersion: r.common.MinVersion, MaxVersion: r.common.MaxVersion,
		Peers: r.name == "peer", ServerNames: r.serverNames(),
	}
}

// serverNames returns the names that peers expect in the certificate of this process.
func (r *role) serverNames() (names []string) {
	for _, url := range r.common.PeerURLs {
		if socket, err := config.ParseSocket(url); err == nil && socket.TLS {
			names = append(names, cmp.Or(r.common.PeerServerName, socket.ServerName()))
		}
	}
	return names
}

// newDialer loads the role's files for outgoing connections. Under auto-TLS they present no
// certificate, so nothing is written to the data directory before a listener is bound.
func (r *role) newDialer() (*dialer, error) {
	store, err := r.stores.load(r.name, r.certsConfig())
	if err != nil {
		return nil, err
	}
	if !r.settings.AutoTLS {
		r.store = store
	}
	return &dialer{store: store, revocation: r.revocation(store), serverName: r.common.PeerServerName}, nil
}

// secure adds TLS to the listener of url, which is one of urls.
func (r *role) secure(l net.Listener, url string, urls *config.URLs, checkAddress bool) (net.Listener, error) {
	if r.settings.CertFile == "" && !r.settings.AutoTLS {
		return nil, failure.New(failure.Config, fmt.Sprintf(
			"cannot listen on %[1]s without a certificate: set %[2]scert-file and %[2]skey-file, or %[2]sauto-tls", url, r.prefix))
	}
	if r.store == nil {
		if err := r.loadStore(urls); err != nil {
			return nil, err
		}
	}
	secure := &tlsListener{Listener: l, store: r.store, verify: r.store.Verify, revocation: r.revocation(r.store)}
	if r.refuse != nil {
		secure.verify = func(state tls.ConnectionState) error { return cmp.Or(r.store.Verify(state), r.refuse(state)) }
		secure.revocation = &revocation{verify: secure.verify, logger: r.logger}
	}
	if checkAddress && !r.settings.SkipSANVerification && l.Addr().Network() == "tcp" {
		secure.addressCheck = &addressCheck{resolver: host.Current().Resolver, skipFlag: "--peer-skip-client-san-verification"}
		if r.name == "client" { // exempt our own certificate: the health command may call from any local address
			secure.addressCheck.skipFlag = "--metrics-skip-client-san-verification"
			secure.addressCheck.exempt = ownCertificate(r.store, cmp.Or(r.settings.ClientCertFile, r.settings.CertFile))
		}
	}
	return secure, nil
}

// loadStore loads the listeners' files. Under auto-TLS it first provides a certificate for urls.
func (r *role) loadStore(urls *config.URLs) (err error) {
	cfg := r.certsConfig()
	if r.settings.AutoTLS {
		dir := ""
		if r.dataDir != "" {
			dir = filepath.Join(r.dataDir, "fixtures", r.name)
		}
		if err := selfSign(&cfg, dir, urls, r.common.SelfSignedYears, r.logger); err != nil {
			return failure.Wrap(failure.Config, r.prefix+"auto-tls failed", err)
		}
	}
	r.store, err = r.stores.load(r.name, cfg)
	return err
}

// revocation returns the check of the role's open connections, or nil if it has no revocation list.
func (r *role) revocation(store *certs.Store) *revocation {
	if r.settings.CRLFile == "" {
		return nil
	}
	return &revocation{verify: store.Verify, logger: r.logger}
}

func warnInsecureCiphers(logger *slog.Logger, selected []uint16) {
	for _, suite := range tls.InsecureCipherSuites() {
		if slices.Contains(selected, suite.ID) {
			logger.Warn("--cipher-suites enables a cipher suite with known weaknesses", "cipher_suite", suite.Name)
		}
	}
}
