package bus

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// certsDir is a directory that `make certs` has written.
type certsDir string

func makeCerts(t *testing.T) certsDir {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "certs")
	out, err := exec.Command(framework.Program(t, "certs"), "--dir", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return certsDir(dir)
}

// files returns the NATS files of a user.
func (d certsDir) files(user string) certs.Config {
	dir := filepath.Join(string(d), user)
	return certs.Config{CAFile: filepath.Join(dir, "nats-ca.crt"), CertFile: filepath.Join(dir, "nats.crt"), KeyFile: filepath.Join(dir, "nats.key")}
}

func loadTLS(t *testing.T, files certs.Config) *certs.Store {
	t.Helper()
	store, err := certs.Load(files, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	return store
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// replaceFiles overwrites the files of target with those of source.
func replaceFiles(t *testing.T, target, source certs.Config) {
	t.Helper()
	writeFile(t, target.CAFile, readFile(t, source.CAFile))
	writeFile(t, target.CertFile, readFile(t, source.CertFile))
	writeFile(t, target.KeyFile, readFile(t, source.KeyFile))
}

// nkey is a key pair with its encoded forms.
type nkey struct {
	nkeys.KeyPair
	public, seed string
}

func newNKey(t *testing.T, kind nkeys.PrefixByte) nkey {
	t.Helper()
	pair, err := nkeys.CreatePair(kind)
	require.NoError(t, err)
	public, err := pair.PublicKey()
	require.NoError(t, err)
	seed, err := pair.Seed()
	require.NoError(t, err)
	return nkey{pair, public, string(seed)}
}

// transcript is a log that can be read while it is written.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *transcript) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *transcript) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// client is a connection with its log.
type client struct {
	bus.Bus
	log *transcript
}

// dial starts connecting. The connection is closed when the test ends.
func dial(t *testing.T, config bus.NATSConfig) client {
	t.Helper()
	c := client{log: &transcript{}}
	config.Logger = slog.New(slog.NewTextHandler(c.log, nil))
	var err error
	c.Bus, err = bus.NewNATS(config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func (c client) awaitConnected(t *testing.T) client {
	t.Helper()
	require.Eventually(t, c.Connected, waitTimeout, tick, "not connected:\n%s", c.log)
	return c
}

func (c client) awaitLog(t *testing.T, text string) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Contains(c.log.String(), text) }, waitTimeout, tick, "the log lacks %q:\n%s", text, c.log)
}

// awaitRefused waits until the log has the cause of a failed connection attempt.
func (c client) awaitRefused(t *testing.T, cause string) {
	t.Helper()
	c.awaitLog(t, cause)
	require.False(t, c.Connected())
}

func (c client) subscribe(t *testing.T, subject string) <-chan bus.Message {
	t.Helper()
	messages := make(chan bus.Message, messagesMax)
	_, err := c.Subscribe(subject, func(m bus.Message) { messages <- m }, func(bus.Cause) {})
	require.NoError(t, err)
	return messages
}

// The texts of nats-server's errors. In the log, the quotes around the subject are escaped.
const (
	refusedLogin       = "Authorization Violation"
	deniedPublish      = `Permissions Violation for Publish to \"`
	deniedSubscription = `Permissions Violation for Subscription to \"`
)

func mutualTLS(files certs.Config) string {
	return fmt.Sprintf("tls {cert_file: %q, key_file: %q, ca_file: %q, verify: true}\n", files.CertFile, files.KeyFile, files.CAFile)
}

// The server moves to another CA. The client logs why it cannot reconnect, and recovers when its
// own files are replaced.
func TestTLSFilesReload(t *testing.T) {
	old, renewed := makeCerts(t), makeCerts(t)
	s := newServer(t)
	s.configure(t, mutualTLS(old.files("nats")))
	s.start(t)
	c := dial(t, bus.NATSConfig{URL: "tls://" + s.address, TLS: loadTLS(t, old.files("watch-hub"))}).awaitConnected(t)
	messages := c.subscribe(t, "x")

	s.kill(t)
	s.configure(t, mutualTLS(renewed.files("nats")))
	s.start(t)
	c.awaitRefused(t, "certificate signed by unknown authority")
	require.Contains(t, c.log.String(), "servers="+s.address)

	replaceFiles(t, old.files("watch-hub"), renewed.files("watch-hub"))
	c.awaitConnected(t).requireEcho(t, messages)
}

// requireEcho checks that a subscription to x receives the client's own message.
func (c client) requireEcho(t *testing.T, messages <-chan bus.Message) {
	t.Helper()
	require.NoError(t, c.Publish("x", nil, nil))
	require.Eventually(t, func() bool { return len(messages) > 0 }, waitTimeout, tick, "the subscription was not restored")
}

func TestTLSIsNotDowngraded(t *testing.T) {
	s := newServer(t)
	s.start(t)
	const cause = "secure connection not available"
	dial(t, bus.NATSConfig{URL: "tls://" + s.address}).awaitRefused(t, cause)
	dial(t, bus.NATSConfig{URL: "nats://" + s.address, TLS: loadTLS(t, makeCerts(t).files("watch-hub"))}).awaitRefused(t, cause)
}

func TestNKeyReloads(t *testing.T) {
	old, renewed := newNKey(t, nkeys.PrefixByteUser), newNKey(t, nkeys.PrefixByteUser)
	const users = "authorization {users: [{nkey: %s}]}\n"
	s := newServer(t)
	s.configure(t, fmt.Sprintf(users, old.public))
	s.start(t)
	file := writeFile(t, filepath.Join(t.TempDir(), "user.nk"), old.seed+"\n")
	c := dial(t, bus.NATSConfig{URL: "nats://" + s.address, NKeyFile: file}).awaitConnected(t)
	messages := c.subscribe(t, "x")

	s.kill(t)
	s.configure(t, fmt.Sprintf(users, renewed.public))
	s.start(t)
	c.awaitRefused(t, refusedLogin)

	writeFile(t, file, renewed.seed)
	c.awaitConnected(t).requireEcho(t, messages)
	require.NotContains(t, c.log.String(), old.seed)
	require.NotContains(t, c.log.String(), renewed.seed)
}

func TestCredsFileReloads(t *testing.T) {
	operator, account := newNKey(t, nkeys.PrefixByteOperator), newNKey(t, nkeys.PrefixByteAccount)
	encode := func(claims jwt.Claims, issuer nkey) string {
		token, err := claims.Encode(issuer.KeyPair)
		require.NoError(t, err)
		return token
	}
	creds := func(issuer nkey) string {
		user := newNKey(t, nkeys.PrefixByteUser)
		text, err := jwt.FormatUserConfig(encode(jwt.NewUserClaims(user.public), issuer), []byte(user.seed))
		require.NoError(t, err)
		return string(text)
	}
	s := newServer(t)
	s.configure(t, fmt.Sprintf("operator: %q\nresolver: MEMORY\nresolver_preload: {%s: %q}\n",
		encode(jwt.NewOperatorClaims(operator.public), operator), account.public, encode(jwt.NewAccountClaims(account.public), operator)))
	s.start(t)

	file := writeFile(t, filepath.Join(t.TempDir(), "user.creds"), creds(newNKey(t, nkeys.PrefixByteAccount)))
	c := dial(t, bus.NATSConfig{URL: "nats://" + s.address, CredsFile: file})
	messages := c.subscribe(t, "x")
	c.awaitRefused(t, refusedLogin)

	writeFile(t, file, creds(account))
	c.awaitConnected(t).requireEcho(t, messages)
}

// Neither a token nor a password appears in the log while a connection is made, lost or refused.
func TestSecretsAreNotLogged(t *testing.T) {
	for userinfo, authorization := range map[string]string{
		"s3cret":     "authorization {token: %s}\n",
		"hub:s3cret": "authorization {user: hub, password: %s}\n",
	} {
		s := newServer(t)
		s.configure(t, fmt.Sprintf(authorization, "s3cret"))
		s.start(t)
		c := dial(t, bus.NATSConfig{URL: "nats://" + userinfo + "@" + s.address}).awaitConnected(t)
		s.kill(t)
		c.awaitLog(t, "NATS cannot be reached")
		s.configure(t, fmt.Sprintf(authorization, "other"))
		s.start(t)
		c.awaitRefused(t, "NATS handshake failed")
		require.NotContains(t, c.log.String(), "s3cret")
	}
}
