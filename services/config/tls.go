package config

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// TLS holds etcd's TLS settings. The zero value configures no certificates.
type TLS struct {
	// Client applies to client, admin and metrics URLs. Peer applies to connections between members
	// and services, in both directions.
	Client, Peer TLSRole
	// CipherSuites, MinVersion and MaxVersion are as in tls.Config.
	CipherSuites           []uint16
	MinVersion, MaxVersion uint16
	// SelfSignedYears is the validity of the certificates that auto-TLS generates. 0 means 1.
	SelfSignedYears uint
	// PeerServerName, if set, is verified in the certificate of a dialed peer instead of its host.
	PeerServerName string
	// PeerURLs are those at which peers dial this process. A renewed peer certificate must be valid for one.
	PeerURLs []string
	// ClusterSecretFile, if set, has the secret with which the cluster's processes recognize each other.
	ClusterSecretFile string
	// CreateClusterSecret makes that file if it does not exist.
	CreateClusterSecret bool
}

// TLSRole holds the settings that etcd has once for clients and once for peers.
type TLSRole struct {
	CertFile, KeyFile             string
	ClientCertFile, ClientKeyFile string
	TrustedCAFile, CRLFile        string
	ClientCertAuth, AutoTLS       bool
	AllowedCNs, AllowedHostnames  []string
	// SkipSANVerification accepts a caller whose certificate does not name the caller's address. The
	// check applies to peer and metrics URLs.
	SkipSANVerification bool
}

// Declare adds the TLS flags to set.
func (t *TLS) Declare(set *Set) {
	set.Group("Client TLS", t.declareClient)
	set.Group("Peer TLS", t.declarePeer)
	set.Group("TLS", func(f *pflag.FlagSet) {
		t.MinVersion = tls.VersionTLS12
		f.Var((*cipherSuites)(&t.CipherSuites), "cipher-suites", "TLS 1.2 cipher suites to allow, by their names in Go. Defaults to Go's secure suites.")
		f.Var((*tlsVersion)(&t.MinVersion), "tls-min-version", "Lowest TLS version to accept.")
		f.Var((*tlsVersion)(&t.MaxVersion), "tls-max-version", "Highest TLS version to accept. Defaults to the highest supported.")
		f.UintVar(&t.SelfSignedYears, "self-signed-cert-validity", 1, "Validity in years of the certificates that --auto-tls and --peer-auto-tls generate.")
	})
}

func (t *TLS) declareClient(f *pflag.FlagSet) {
	r := &t.Client
	f.StringVar(&r.CertFile, "cert-file", "", "Certificate `file` for https client, admin and metrics URLs.")
	f.StringVar(&r.KeyFile, "key-file", "", "Private key `file` of --cert-file.")
	f.StringVar(&r.ClientCertFile, "client-cert-file", "", "Certificate `file` that the health command presents. Defaults to --cert-file.")
	f.StringVar(&r.ClientKeyFile, "client-key-file", "", "Private key `file` of --client-cert-file.")
	f.StringVar(&r.TrustedCAFile, "trusted-ca-file", "", "CA bundle `file` that verifies clients. If set, every client needs a certificate.")
	f.StringVar(&r.CRLFile, "client-crl-file", "", "Revocation list `file` for client certificates.")
	f.BoolVar(&r.ClientCertAuth, "client-cert-auth", false, "Require a certificate from every client, and accept its common name as the user name.")
	f.BoolVar(&r.AutoTLS, "auto-tls", false, "Generate a self-signed certificate in place of --cert-file. Clients are not verified.")
	f.Var((*list)(&r.AllowedCNs), "client-cert-allowed-cn", "Accept only client certificates with one of these common names.")
	f.Var((*list)(&r.AllowedHostnames), "client-cert-allowed-hostname", "Accept only client certificates that are valid for one of these host names.")
	f.BoolVar(&r.SkipSANVerification, "metrics-skip-client-san-verification", false,
		"On https metrics URLs, accept a certificate that does not name the caller's address.")
}

func (t *TLS) declarePeer(f *pflag.FlagSet) {
	r := &t.Peer
	f.StringVar(&r.CertFile, "peer-cert-file", "", "Certificate `file` for https connections between members and services.")
	f.StringVar(&r.KeyFile, "peer-key-file", "", "Private key `file` of --peer-cert-file.")
	f.StringVar(&r.ClientCertFile, "peer-client-cert-file", "", "Certificate `file` for outgoing peer connections. Defaults to --peer-cert-file.")
	f.StringVar(&r.ClientKeyFile, "peer-client-key-file", "", "Private key `file` of --peer-client-cert-file.")
	f.StringVar(&r.TrustedCAFile, "peer-trusted-ca-file", "", "CA bundle `file` that verifies members and services. If set, every caller needs a certificate.")
	f.StringVar(&r.CRLFile, "peer-crl-file", "", "Revocation list `file` for peer certificates.")
	f.BoolVar(&r.ClientCertAuth, "peer-client-cert-auth", false, "Require a certificate from every caller on https peer URLs.")
	f.BoolVar(&r.AutoTLS, "peer-auto-tls", false, "Generate a self-signed certificate in place of --peer-cert-file. Peers are not verified.")
	f.Var((*list)(&r.AllowedCNs), "peer-cert-allowed-cn", "Accept only peer certificates with one of these common names.")
	f.Var((*list)(&r.AllowedHostnames), "peer-cert-allowed-hostname", "Accept only peer certificates that are valid for one of these host names.")
	f.BoolVar(&r.SkipSANVerification, "peer-skip-client-san-verification", false,
		"On https peer URLs, accept a certificate that does not name the caller's address.")
	f.StringVar(&t.PeerServerName, "peer-server-name", "",
		"Name that the certificate of every dialed member or service must have. Defaults to the host of its URL.")
	f.StringVar(&t.ClusterSecretFile, "cluster-secret-file", "",
		"Secret `file`, the same in all processes, with which a separate service proves that it belongs to the cluster.")
	f.BoolVar(&t.CreateClusterSecret, "create-cluster-secret", false,
		"Write a random secret to --cluster-secret-file if it does not exist, for processes that share a volume.")
}

// Check performs etcd's checks across the TLS flags. It reads no file. The error is of kind
// failure.Config.
func (t *TLS) Check() error {
	switch {
	case t.MaxVersion != 0 && t.MinVersion > t.MaxVersion:
		return bad("--tls-min-version=%s is above --tls-max-version=%s", (*tlsVersion)(&t.MinVersion), (*tlsVersion)(&t.MaxVersion))
	case t.CreateClusterSecret && t.ClusterSecretFile == "":
		return bad("--create-cluster-secret needs the path of the file in --cluster-secret-file")
	case t.MinVersion == tls.VersionTLS13 && len(t.CipherSuites) > 0:
		return bad("--cipher-suites cannot be set with --tls-min-version=TLS1.3, whose cipher suites are fixed")
	}
	return cmp.Or(t.Client.check("--", "--client-"), t.Peer.check("--peer-", "--peer-"))
}

// check validates one role. Its file flags begin with prefix, and its name lists with listPrefix.
func (r *TLSRole) check(prefix, listPrefix string) error {
	switch {
	case (r.CertFile == "") != (r.KeyFile == ""):
		return bad("%[1]scert-file and %[1]skey-file must be set together", prefix)
	case (r.ClientCertFile == "") != (r.ClientKeyFile == ""):
		return bad("%[1]sclient-cert-file and %[1]sclient-key-file must be set together", prefix)
	case len(r.AllowedCNs) > 0 && len(r.AllowedHostnames) > 0:
		return bad("%[1]scert-allowed-cn and %[1]scert-allowed-hostname exclude each other: set only one", listPrefix)
	}
	return nil
}

// listType is the Type of the flags that take a comma-separated list, or a YAML list in a file.
const listType = "name,..."

// list is a pflag.Value for a comma-separated list. As in etcd, a repeated flag replaces the list.
type list []string

func (l *list) Set(text string) error {
	*l = nil
	for entry := range strings.SplitSeq(text, ",") {
		if entry = strings.TrimSpace(entry); entry != "" {
			*l = append(*l, entry)
		}
	}
	if len(*l) == 0 && text != "" { // an empty allow list would accept every name
		return errors.New("the list has only empty entries")
	}
	return nil
}

func (l *list) String() string { return strings.Join(*l, ",") }
func (*list) Type() string     { return listType }

// cipherSuites is a pflag.Value for a list of cipher suite names.
type cipherSuites []uint16

func (c *cipherSuites) Set(text string) error {
	var names list
	if err := names.Set(text); err != nil {
		return err
	}
	known := slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites())
	*c = nil
	for _, name := range names {
		name = strings.ToUpper(name)
		if strings.HasSuffix(name, "_CHACHA20_POLY1305") { // the spelling of older Go versions
			name += "_SHA256"
		}
		i := slices.IndexFunc(known, func(suite *tls.CipherSuite) bool { return suite.Name == name })
		if i < 0 {
			return fmt.Errorf("unknown cipher suite %s: use a name such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", name)
		}
		*c = append(*c, known[i].ID)
	}
	return nil
}

func (c *cipherSuites) String() string {
	var names list
	for _, id := range *c {
		names = append(names, tls.CipherSuiteName(id))
	}
	return names.String()
}

func (*cipherSuites) Type() string { return listType }

// tlsVersion is a pflag.Value for a TLS version. The empty string is 0, which selects the default.
type tlsVersion uint16

func (v *tlsVersion) Set(text string) error {
	version, ok := map[string]tlsVersion{"": 0, "TLS1.2": tls.VersionTLS12, "TLS1.3": tls.VersionTLS13}[strings.ToUpper(text)]
	if !ok {
		return errors.New("it must be TLS1.2 or TLS1.3")
	}
	*v = version
	return nil
}

func (v *tlsVersion) String() string {
	if *v == 0 {
		return ""
	}
	return strings.ReplaceAll(tls.VersionName(uint16(*v)), " ", "")
}

func (*tlsVersion) Type() string { return "TLS1.2|TLS1.3" }
