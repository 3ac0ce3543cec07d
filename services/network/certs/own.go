package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// A rule is one check that a peer with this process's settings applies to a certificate chain.
type rule func(chain []*x509.Certificate) error

// ownPair is a key pair that the process presents.
//
// A process cannot see its peers' settings, and they may differ from its own: each may trust only the others'
// certificates or names. So a new certificate is refused only for a rule that the one in use passes.
type ownPair struct {
	*Watched[keyPair]
	rules []rule

	mu sync.Mutex
	// distrust is the last result of checkTrust, for the certificate checkedLeaf and the CAs in checkedBundle.
	checkedLeaf   *x509.Certificate
	checkedBundle *x509.CertPool
	distrust      error
	// wasTrusted is set once the CA bundle has accepted a certificate in use.
	wasTrusted bool
}

// parse is the parser of the Watched.
func (p *ownPair) parse(contents [][]byte) (keyPair, error) {
	next, err := parseKeyPair(contents)
	if err != nil || p.Watched == nil { // at the start, there is no other certificate to keep
		return next, err
	}
	for _, check := range p.rules {
		if err := check(next.chain); err != nil && check(p.value.Load().chain) == nil {
			return keyPair{}, fmt.Errorf("its peers would refuse it: %w", err)
		}
	}
	return next, nil
}

// rules returns the checks of a certificate that the process presents as a server, as a client, or as both.
func (s *Store) rules(server, client bool) []rule {
	if !s.config.Peers || s.config.SkipServerVerification {
		return nil
	}
	state := func(chain []*x509.Certificate) tls.ConnectionState {
		return tls.ConnectionState{PeerCertificates: chain}
	}
	rules := []rule{
		s.issuedFor(x509.ExtKeyUsageAny),
		func(chain []*x509.Certificate) error { return s.CheckRevocation(state(chain)) },
		func(chain []*x509.Certificate) error { return s.Verify(state(chain)) },
	}
	if server && len(s.config.ServerNames) > 0 {
		rules = append(rules, s.issuedFor(x509.ExtKeyUsageServerAuth), s.coversServerName)
	}
	if client && s.config.RequireClientCert {
		rules = append(rules, s.issuedFor(x509.ExtKeyUsageClientAuth))
	}
	return rules
}

// issuedFor returns the rule that a CA of the current bundle has issued the certificate for the usage.
func (s *Store) issuedFor(usage x509.ExtKeyUsage) rule {
	return func(chain []*x509.Certificate) error {
		options := x509.VerifyOptions{
			Roots: s.pool(), Intermediates: x509.NewCertPool(), CurrentTime: host.Now(),
			KeyUsages: []x509.ExtKeyUsage{usage},
		}
		for _, intermediate := range chain[1:] {
			options.Intermediates.AddCert(intermediate)
		}
		_, err := chain[0].Verify(options)
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			invalid.Detail = invalid.Cert.Subject.String() // the time in the detail would repeat the log line
			return invalid
		}
		return err
	}
}

func (s *Store) coversServerName(chain []*x509.Certificate) error {
	names := s.config.ServerNames
	if slices.ContainsFunc(names, func(name string) bool { return chain[0].VerifyHostname(name) == nil }) {
		return nil
	}
	return chain[0].VerifyHostname(names[0])
}

// checkTrust returns an error if the CA bundle does not accept the certificate in use, and whether it has accepted
// one before. A bundle is always loaded, because removing a stolen CA must take effect.
func (s *Store) checkTrust(p *ownPair) (wasTrusted bool, err error) {
	if len(p.rules) == 0 || s.trusted == nil {
		return false, nil
	}
	bundle, chain := s.pool(), p.Get().chain
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.checkedLeaf != chain[0] || p.checkedBundle != bundle {
		p.checkedLeaf, p.checkedBundle, p.distrust = chain[0], bundle, nil
		if err := s.issuedFor(x509.ExtKeyUsageAny)(chain); err != nil {
			p.distrust = fmt.Errorf("peers that trust %s refuse %s: %w", s.config.CAFile, p.paths[0], err)
		}
		p.wasTrusted = p.wasTrusted || p.distrust == nil
	}
	return p.wasTrusted, p.distrust
}

// ownPairs returns the key pairs that are read from files.
func (s *Store) ownPairs() []*ownPair {
	return slices.DeleteFunc([]*ownPair{s.server, s.client}, func(p *ownPair) bool { return p == nil })
}

// ProblemAdvice ends each warning about an error of [Store.Problems]. `holdfast status --can-stop` recognizes those
// warnings by it, also from another release, so keep the text.
const ProblemAdvice = "; fix that before you restart a process"

// Problems returns an error for each file whose present contents are not in use, and for a certificate that the CA
// bundle no longer accepts. Open connections hide both until a process restarts.
func (s *Store) Problems() []error {
	var problems []error
	if s.trusted != nil {
		problems = append(problems, s.trusted.Err())
	}
	if s.revoked != nil {
		problems = append(problems, s.revoked.Err())
	}
	for _, pair := range s.ownPairs() {
		wasTrusted, distrust := s.checkTrust(pair)
		if !wasTrusted {
			distrust = nil
		}
		problems = append(problems, cmp.Or(pair.Err(), distrust))
	}
	return slices.DeleteFunc(problems, func(err error) bool { return err == nil })
}
