package framework

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// NewCredentials returns CAs and certificates in a temporary directory.
func NewCredentials(tb testing.TB) *runner.Credentials {
	tb.Helper()
	credentials, err := runner.NewCredentials(tb.TempDir(), "*"+world.Domain)
	if err != nil {
		tb.Fatal(err)
	}
	return credentials
}

// credentials returns the given or new credentials, or nil if TLS is off.
func (o Options) credentials(tb testing.TB) *runner.Credentials {
	tb.Helper()
	if o.Credentials != nil || !o.TLS {
		return o.Credentials
	}
	return NewCredentials(tb)
}

// urlOf returns the URL of a local port, which uses TLS if there are credentials.
func urlOf(credentials *runner.Credentials, port int) string {
	if credentials == nil {
		return localURL(port)
	}
	return fmt.Sprintf("https://%s:%d", host, port)
}

func usesTLS(endpoint string) bool {
	return strings.HasPrefix(endpoint, "https://") || strings.HasPrefix(endpoint, "unixs://")
}

// TLSConfig returns the configuration of a client with a new certificate for commonName, or nil if
// the cluster has no TLS. The cluster's other clients have a certificate with an empty common name.
func (c *Cluster) TLSConfig(tb testing.TB, commonName string) *tls.Config {
	tb.Helper()
	if c.Credentials == nil {
		return nil
	}
	config, err := c.Credentials.ClientConfig(commonName)
	if err != nil {
		tb.Fatal(err)
	}
	return config
}

// TLSFlags returns --cacert, --cert and --key for etcdctl, curl or `holdfast status`, with a new
// certificate for commonName. It returns nil if the cluster has no TLS.
func (c *Cluster) TLSFlags(tb testing.TB, commonName string) []string {
	tb.Helper()
	if c.Credentials == nil {
		return nil
	}
	dir := tb.TempDir()
	certFile, keyFile := filepath.Join(dir, "client.crt"), filepath.Join(dir, "client.key")
	pair, err := c.Credentials.ClientCA.Issue(certs.Request{CommonName: commonName})
	if err == nil {
		err = pair.Write(certFile, keyFile)
	}
	if err != nil {
		tb.Fatal(err)
	}
	return []string{"--cacert", c.Credentials.ClientCAFile, "--cert", certFile, "--key", keyFile}
}

// ClientAs is like ClientAt, with a certificate for commonName.
func (c *Cluster) ClientAs(tb testing.TB, commonName string, endpoints ...string) *clientv3.Client {
	tb.Helper()
	return newClient(tb, clientv3.Config{Endpoints: endpoints, TLS: c.TLSConfig(tb, commonName)})
}

// ConnAs is like Conn, with a certificate for commonName.
func (c *Cluster) ConnAs(tb testing.TB, commonName, endpoint string) *grpc.ClientConn {
	tb.Helper()
	if !usesTLS(endpoint) {
		return Dial(tb, HostPort(tb, endpoint))
	}
	return connect(tb, HostPort(tb, endpoint), credentials.NewTLS(c.TLSConfig(tb, commonName)))
}

// Get is like the function Get, and presents a client certificate if the cluster has TLS.
func (c *Cluster) Get(tb testing.TB, url string) (code int, body string) {
	tb.Helper()
	transport := dial.Transport(c.TLSConfig(tb, ""))
	transport.DisableKeepAlives = true
	return get(tb, &http.Client{Transport: transport}, url)
}
