package certs

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// issuer identifies the CA of a revoked certificate. Serial numbers are unique only within one CA.
type issuer struct {
	name  string // see canonicalName
	keyID []byte // may be empty
}

// revocations maps a serial number in hexadecimal to the CAs whose certificate with that number is revoked.
type revocations map[string][]issuer

// has reports whether c is revoked. Either the issuer's name or its key ID must match: a CA that
// has replaced its key keeps its name, and some tools drop parts of the name when they write a list.
func (r revocations) has(c *x509.Certificate) bool {
	return slices.ContainsFunc(r[c.SerialNumber.Text(16)], func(i issuer) bool {
		return len(i.keyID) > 0 && bytes.Equal(i.keyID, c.AuthorityKeyId) || i.name == canonicalName(c.Issuer)
	})
}

// canonicalName returns a parsed name without what differs between its encodings: string types, the
// order of attributes, case and spacing.
func canonicalName(name pkix.Name) string {
	attributes := make([]string, len(name.Names))
	for i, a := range name.Names {
		attributes[i] = fmt.Sprintf("%s=%q", a.Type, strings.Fields(strings.ToLower(fmt.Sprint(a.Value))))
	}
	slices.Sort(attributes)
	return strings.Join(attributes, ",")
}

// derSequence is the first byte of a revocation list in DER.
const derSequence = 0x30

// parseCRL parses one or more revocation lists, in DER or PEM.
func parseCRL(contents [][]byte) (revocations, error) {
	if bytes.Contains(contents[0], []byte(pemBegin)) {
		lists, err := decodePEM(contents[0], "X509 CRL")
		if err != nil {
			return nil, err
		}
		contents = lists
	}
	revoked := revocations{}
	for _, der := range contents {
		for more := true; more; more = len(der) > 0 && der[0] == derSequence {
			list, err := x509.ParseRevocationList(der)
			if err == nil {
				der, err = der[len(list.Raw):], revoked.add(list)
			}
			if err != nil {
				return nil, fmt.Errorf("not a certificate revocation list: %w", err)
			}
		}
	}
	return revoked, nil
}

// certificateIssuer is the extension with which an entry, and all that follow it, belong to another
// CA than the one that signed the list (RFC 5280, section 5.3.3).
var certificateIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}

func (r revocations) add(list *x509.RevocationList) (err error) {
	issuers := []issuer{{name: canonicalName(list.Issuer), keyID: list.AuthorityKeyId}}
	for _, entry := range list.RevokedCertificateEntries {
		serial := entry.SerialNumber.Text(16)
		if i := slices.IndexFunc(entry.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(certificateIssuer) }); i >= 0 {
			if issuers, err = parseIssuers(entry.Extensions[i].Value); err != nil {
				return fmt.Errorf("the issuer of serial number %s: %w", serial, err)
			}
		}
		r[serial] = append(r[serial], issuers...)
	}
	return nil
}

// parseIssuers returns the directory names in a GeneralNames value. There must be at least one.
func parseIssuers(der []byte) (issuers []issuer, _ error) {
	const directoryName = 4
	var names []asn1.RawValue
	if _, err := asn1.Unmarshal(der, &names); err != nil {
		return nil, err
	}
	for _, raw := range names {
		if raw.Tag != directoryName {
			continue
		}
		var attributes pkix.RDNSequence
		if _, err := asn1.Unmarshal(raw.Bytes, &attributes); err != nil {
			return nil, err
		}
		issuers = append(issuers, issuer{name: canonicalName(pkix.Name{Names: slices.Concat(attributes...)})})
	}
	if issuers == nil {
		return nil, errors.New("it has no directory name")
	}
	return issuers, nil
}
