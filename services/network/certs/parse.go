package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

const pemBegin = "-----BEGIN "

var errIncomplete = errors.New("a PEM block is incomplete or damaged")

// decodePEM returns the contents of the blocks of one type. Unlike pem.Decode, which skips damaged
// blocks, it fails on them: a truncated bundle must not pass for a shorter one.
func decodePEM(data []byte, blockType string) ([][]byte, error) {
	var contents [][]byte
	data = withoutBOM(data)
	undecoded := bytes.Count(append([]byte("\n"), data...), []byte("\n"+pemBegin))
	block, rest := pem.Decode(data)
	for ; block != nil; block, rest = pem.Decode(rest) {
		undecoded--
		if block.Type == blockType {
			contents = append(contents, block.Bytes)
		}
	}
	rest = bytes.TrimSpace(rest)
	switch {
	case undecoded > 0, len(rest) > 0 && bytes.HasPrefix([]byte(pemBegin), rest):
		return nil, errIncomplete
	case len(contents) == 0:
		return nil, fmt.Errorf("found no PEM block of type %s", blockType)
	}
	return contents, nil
}

// withoutBOM removes the byte order marks that would hide a block from pem.Decode, also within concatenated files.
func withoutBOM(data []byte) []byte {
	return bytes.ReplaceAll(data, []byte("\ufeff"+pemBegin), []byte(pemBegin))
}

func parseCertificates(data []byte) ([]*x509.Certificate, error) {
	blocks, err := decodePEM(data, "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	certificates := make([]*x509.Certificate, len(blocks))
	for i, der := range blocks {
		if certificates[i], err = x509.ParseCertificate(der); err != nil {
			return nil, fmt.Errorf("certificate %d: %w", i+1, err)
		}
	}
	return certificates, nil
}

// keyPair is a certificate chain with its private key.
type keyPair struct {
	certificate *tls.Certificate
	chain       []*x509.Certificate
}

// parseKeyPair parses the contents of a certificate file and a key file.
func parseKeyPair(contents [][]byte) (keyPair, error) {
	chain, err := parseCertificates(contents[0])
	if err != nil {
		return keyPair{}, err
	}
	certificate, err := tls.X509KeyPair(withoutBOM(contents[0]), withoutBOM(contents[1]))
	if err != nil {
		return keyPair{}, err
	}
	if end := chain[0].NotAfter; host.Now().After(end) {
		return keyPair{}, fmt.Errorf("the certificate expired at %s", end.UTC().Format(time.RFC3339))
	}
	return keyPair{certificate: &certificate, chain: chain}, nil
}

// bundle is a set of trusted CA certificates.
type bundle struct {
	pool         *x509.CertPool
	certificates []*x509.Certificate
}

func parseBundle(contents [][]byte) (bundle, error) {
	certificates, err := parseCertificates(contents[0])
	if err != nil {
		return bundle{}, err
	}
	pool := x509.NewCertPool()
	for _, certificate := range certificates {
		pool.AddCert(certificate)
	}
	return bundle{pool: pool, certificates: certificates}, nil
}
