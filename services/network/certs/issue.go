package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// This file creates certificates for auto-TLS, development clusters and tests. Keys are ECDSA
// P-256. It is not a production CA: it keeps no record of the certificates that it has issued.

const (
	defaultValidity = 365 * 24 * time.Hour
	// backdate makes a new certificate valid on hosts whose clocks are behind.
	backdate = time.Hour
)

// Request describes a certificate.
type Request struct {
	CommonName string
	// Hosts are the subject alternative names: DNS names and IP addresses.
	Hosts []string
	// Validity is the time from now until the certificate expires. 0 means one year, and a negative
	// value gives an expired certificate.
	Validity time.Duration
	// Usages are the extended key usages. If empty, the certificate serves both servers and clients.
	Usages []x509.ExtKeyUsage
}

// Authority issues certificates. It is safe for concurrent use.
type Authority struct {
	pair        Pair
	certificate *x509.Certificate
	key         crypto.Signer
}

// NewAuthority returns a new root CA.
func NewAuthority(request Request) (*Authority, error) {
	pair, err := SelfSigned(request)
	if err != nil {
		return nil, err
	}
	return ParseAuthority(pair)
}

// ParseAuthority returns the CA with the given certificate and key.
func ParseAuthority(pair Pair) (*Authority, error) {
	parsed, err := pair.TLS()
	if err != nil {
		return nil, err
	}
	key, ok := parsed.PrivateKey.(crypto.Signer)
	if !ok || !parsed.Leaf.IsCA {
		return nil, fmt.Errorf("the certificate %q is not that of a CA", parsed.Leaf.Subject)
	}
	return &Authority{pair: pair, certificate: parsed.Leaf, key: key}, nil
}

// Pair returns the CA's own certificate and key.
func (a *Authority) Pair() Pair { return a.pair }

// Issue returns a new key and a certificate for it that the CA has signed.
func (a *Authority) Issue(request Request) (Pair, error) { return create(request.template(), a) }

// CRL returns a revocation list in DER that revokes exactly the given certificates.
func (a *Authority) CRL(revoked ...Pair) ([]byte, error) {
	now := host.Now()
	list := &x509.RevocationList{Number: big.NewInt(now.UnixNano()), ThisUpdate: now, NextUpdate: now.Add(defaultValidity)}
	for _, pair := range revoked {
		parsed, err := pair.TLS()
		if err != nil {
			return nil, err
		}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: parsed.Leaf.SerialNumber, RevocationTime: now})
	}
	return x509.CreateRevocationList(rand.Reader, list, a.certificate, a.key)
}

// SelfSigned returns a new key and a certificate that is its own CA.
func SelfSigned(request Request) (Pair, error) {
	template := request.template()
	template.IsCA = true
	template.KeyUsage |= x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	return create(template, nil)
}

// template returns the certificate to sign. crypto/x509 adds a random serial number.
func (r Request) template() *x509.Certificate {
	now, validity := host.Now(), cmp.Or(r.Validity, defaultValidity)
	template := &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{"Holdfast"}, CommonName: r.CommonName},
		NotBefore: now.Add(min(validity, 0) - backdate), NotAfter: now.Add(validity),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: r.Usages, BasicConstraintsValid: true,
	}
	if len(r.Usages) == 0 {
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	for _, host := range r.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}

// create generates a key and signs template for it, with that key itself if issuer is nil.
func create(template *x509.Certificate, issuer *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot generate a key: %w", err)
	}
	if issuer == nil {
		issuer = &Authority{certificate: template, key: key}
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, issuer.certificate, key.Public(), issuer.key)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot create the certificate %q: %w", template.Subject, err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot encode a key: %w", err)
	}
	return Pair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}, nil
}
