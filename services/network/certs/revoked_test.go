package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// numbered is a certificate with a chosen serial number. Each one can sign others.
type numbered struct {
	*x509.Certificate
	key    *ecdsa.PrivateKey
	issuer *numbered // nil for a root
}

// sign issues a certificate. A nil ca gives a root.
func (ca *numbered) sign(name string, serial int64) *numbered {
	c := &numbered{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), issuer: ca, Certificate: &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{"localhost"}, SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}}
	if ca == nil {
		ca = c
	}
	c.Certificate = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, c.Certificate, ca.Certificate, c.key.Public(), ca.key))))
	return c
}

// renamed returns the CA as a tool sees it that writes another name and key ID into its lists.
func (ca *numbered) renamed(name string, keyID []byte) *numbered {
	other := *ca.Certificate
	other.RawSubject, other.Subject, other.SubjectKeyId = nil, pkix.Name{CommonName: name}, keyID
	return &numbered{Certificate: &other, key: ca.key}
}

func (ca *numbered) list(entries ...x509.RevocationListEntry) []byte {
	return must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), RevokedCertificateEntries: entries}, ca.Certificate, ca.key))
}

func (ca *numbered) entry() x509.RevocationListEntry {
	return x509.RevocationListEntry{SerialNumber: ca.SerialNumber, RevocationTime: time.Now()}
}

// indirectEntry is an entry that names the certificate's issuer.
func (ca *numbered) indirectEntry() x509.RevocationListEntry {
	entry, names := ca.entry(), []asn1.RawValue{{Class: asn1.ClassContextSpecific, Tag: 4, IsCompound: true, Bytes: ca.RawIssuer}}
	entry.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 29}, Critical: true, Value: must(asn1.Marshal(names))}}
	return entry
}

// presented returns the certificate with its intermediate CAs.
func (ca *numbered) presented() []tls.Certificate {
	chain := tls.Certificate{PrivateKey: ca.key}
	for c := ca; c.issuer != nil; c = c.issuer {
		chain.Certificate = append(chain.Certificate, c.Raw)
	}
	return []tls.Certificate{chain}
}

func inPEM(blockType string, blocks ...[]byte) (text []byte) {
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der})...)
	}
	return text
}

func TestRevocationMatchesIssuerAndSerial(t *testing.T) {
	root, otherRoot := (*numbered)(nil).sign("root", 1), (*numbered)(nil).sign("other root", 0x1001)
	middle := root.sign("middle ca", 0x1000)
	first, second, direct := middle.sign("first", 0x1000), middle.sign("second", 0x1001), root.sign("direct", 0x1001)
	foreign := otherRoot.sign("foreign", 0x1000)
	own := root.sign("own", 2)
	config := Config{CAFile: temp(t, "ca", inPEM("CERTIFICATE", root.Raw, otherRoot.Raw)), CRLFile: temp(t, "crl", root.list()), RequireClientCert: true}
	config.Certificate = &own.presented()[0]
	s := must(Load(config, discard))

	for _, c := range []struct {
		name    string
		file    []byte
		refused []*numbered
	}{
		{"a leaf with its CA's serial", middle.list(first.entry()), []*numbered{first}},
		{"a leaf with another root's serial", middle.list(second.entry()), []*numbered{second}},
		{"an intermediate CA", root.list(middle.entry()), []*numbered{first, second}},
		{"a leaf of the other root", otherRoot.list(foreign.entry()), []*numbered{foreign}},
		{"several lists in PEM", inPEM("X509 CRL", middle.list(first.entry()), otherRoot.list(foreign.entry()), middle.list()), []*numbered{first, foreign}},
		{"several lists in DER", slices.Concat(middle.list(first.entry()), root.list(direct.entry()), []byte("\n")), []*numbered{first, direct}},
		{"another spelling of the issuer", middle.renamed("Middle  CA", []byte{1}).list(first.entry()), []*numbered{first}},
		{"the issuer's key under another name", middle.renamed("short", middle.SubjectKeyId).list(first.entry()), []*numbered{first}},
		{"an indirect list", root.list(direct.entry(), first.indirectEntry(), second.entry()), []*numbered{direct, first, second}},
		{"no entry", root.list(), nil},
	} {
		write(t, config.CRLFile, c.file)
		next(s.revoked)
		for _, other := range []*numbered{first, second, direct, foreign} {
			dialing := s.ClientConfig()
			dialing.ServerName = "localhost"
			for side, err := range map[string]error{
				"caller": connect(t, s.ServerConfig(), &tls.Config{Certificates: other.presented(), InsecureSkipVerify: true}),
				"server": connect(t, &tls.Config{Certificates: other.presented()}, dialing),
			} {
				if slices.Contains(c.refused, other) {
					require.ErrorContains(t, err, "is revoked", "%s: the %s %s", c.name, side, other.Subject)
				} else {
					require.NoError(t, err, "%s: the %s %s", c.name, side, other.Subject)
				}
			}
		}
	}
}

func TestTruncatedSecondListIsRejected(t *testing.T) {
	list := (*numbered)(nil).sign("root", 1).list()
	_, err := parseCRL([][]byte{slices.Concat(list, list[:len(list)-1])})
	require.ErrorContains(t, err, "not a certificate revocation list")
}
