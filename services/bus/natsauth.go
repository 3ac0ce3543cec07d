package bus

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// parseServers returns the well-formed URLs of a comma-separated list.
func parseServers(urls string) (servers []*url.URL) {
	for one := range strings.SplitSeq(urls, ",") {
		if one = strings.TrimSpace(one); one == "" || misreadCredentials(one) {
			continue
		}
		if !strings.Contains(one, "://") {
			one = "nats://" + one
		}
		if u, err := url.Parse(one); err == nil {
			servers = append(servers, u)
		}
	}
	return servers
}

// serverNames returns the hosts and ports of a list of URLs, without their passwords and tokens.
func serverNames(urls string) string {
	var names []string
	for _, u := range parseServers(urls) {
		names = append(names, u.Host)
	}
	return strings.Join(names, ",")
}

// credentials holds the files with which a connection authenticates. Each field may be nil.
type credentials struct {
	tls         *certs.Store
	creds, nkey *certs.Watched[user]
}

// user is a NATS identity, read from a creds file (a JWT and its NKey seed) or a file with only a seed.
type user struct {
	jwt       string // empty for a seed file
	publicKey string
	key       nkeys.KeyPair
}

func loadCredentials(config NATSConfig, logger *slog.Logger) (c credentials, err error) {
	c.tls = config.TLS
	inURL := slices.ContainsFunc(parseServers(config.URL), func(u *url.URL) bool { return u.User != nil })
	switch {
	case config.CredsFile != "" && config.NKeyFile != "":
		err = failure.New(failure.Config, "--nats-creds-file and --nats-nkey-file are both set: a creds file already contains a seed")
	case config.NKeyFile != "" && inURL: // nats.go would silently ignore the NKey
		err = failure.New(failure.Config, "--nats-nkey-file is set and --nats-url contains credentials: remove one of them")
	case config.CredsFile != "":
		c.creds, err = certs.Watch(logger, parseCreds, config.CredsFile)
	case config.NKeyFile != "":
		c.nkey, err = certs.Watch(logger, parseSeed, config.NKeyFile)
	}
	return c, err
}

func parseSeed(contents [][]byte) (user, error) {
	text, err := config.Credential(contents[0])
	if err != nil {
		return user{}, err
	}
	key, err := nkeys.ParseDecoratedUserNKey([]byte(text + "\n"))
	if err != nil {
		return user{}, fmt.Errorf("found no valid user seed, which starts with SU: %w", err)
	}
	publicKey, err := key.PublicKey()
	return user{publicKey: publicKey, key: key}, err
}

func parseCreds(contents [][]byte) (user, error) {
	u, err := parseSeed(contents)
	if err != nil {
		return user{}, err
	}
	text, _ := config.Credential(contents[0]) // parseSeed has decoded it too
	if u.jwt, err = nkeys.ParseDecoratedJWT([]byte(text + "\n")); err != nil {
		return user{}, err
	}
	// Given a file without a JWT, nkeys returns the seed, which must not be sent to the server.
	subject, ok := jwtSubject(u.jwt)
	switch {
	case !ok:
		return user{}, errors.New("found no user JWT; pass a file that holds only a seed as --nats-nkey-file")
	case subject != u.publicKey:
		return user{}, errors.New("the JWT and the seed belong to different users")
	}
	return u, nil
}

// jwtSubject returns the subject claim of a JWT without verifying it.
func jwtSubject(jwt string) (subject string, ok bool) {
	parts := strings.Split(jwt, ".")
	if len(parts) != 3 {
		return "", false
	}
	var claims struct {
		Subject string `json:"sub"`
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return "", false
	}
	return claims.Subject, true
}

// apply is a nats.Option. Each connection attempt uses the current files, except for the NKey,
// which nats.go fixes for the life of a nats.Conn; see outdated.
func (c credentials) apply(o *nats.Options) error {
	if c.tls != nil {
		o.Secure, o.TLSConfig = true, c.tls.ClientConfig()
		o.RootCAsCB = func() (*x509.CertPool, error) { return c.tls.ClientConfig().RootCAs, nil }
	}
	if c.creds != nil {
		o.UserJWT = func() (string, error) { return c.creds.Get().jwt, nil }
		o.SignatureCB = func(nonce []byte) ([]byte, error) { return c.creds.Get().key.Sign(nonce) }
	}
	if c.nkey != nil {
		u := c.nkey.Get()
		o.Nkey, o.SignatureCB = u.publicKey, u.key.Sign
	}
	return nil
}

// outdated reports whether conn must be replaced because the seed file holds a new NKey.
func (c credentials) outdated(conn *nats.Conn) bool {
	return c.nkey != nil && c.nkey.Get().publicKey != conn.Opts.Nkey
}
