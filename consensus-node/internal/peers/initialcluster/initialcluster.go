// Package initialcluster finds the members of a new cluster when --initial-cluster does not list them,
// from DNS SRV records or from an etcd v3 discovery service. Record names and keys are the same as
// etcd's.
//
// Errors are one line each, of kind failure.Config.
package initialcluster

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// Config holds etcd's discovery flags. The zero value selects no discovery.
type Config struct {
	// Domain and ServiceSuffix select SRV records.
	Domain, ServiceSuffix string
	// LookupSRV replaces the system's resolver in tests.
	LookupSRV func(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)

	// Token names the cluster in the discovery service at Endpoints.
	Token, Endpoints string
	connection       clientConfig

	// V2URL is the URL of a v2 discovery service, which is not supported.
	V2URL string
}

// clientConfig configures the connection to the discovery service.
type clientConfig struct {
	dialTimeout, requestTimeout, keepaliveTime, keepaliveTimeout time.Duration
	plaintext, skipVerify                                        bool
	certFile, keyFile, caFile, user, password                    string
}

// Declare adds the flags to f.
func (c *Config) Declare(f *pflag.FlagSet) {
	const dial, request, keepalive, keepaliveTimeout = 2 * time.Second, 5 * time.Second, 2 * time.Second, 6 * time.Second
	f.StringVar(&c.Domain, "discovery-srv", "", "DNS domain whose _etcd-server-ssl._tcp and _etcd-server._tcp SRV records list the initial members.")
	f.StringVar(&c.ServiceSuffix, "discovery-srv-name", "", "Suffix of the SRV service names, as in _etcd-server-SUFFIX._tcp.")
	f.StringVar(&c.Token, "discovery-token", "", "Token of the new cluster in the discovery service. Replaces --initial-cluster-token.")
	f.StringVar(&c.Endpoints, "discovery-endpoints", "", "Comma-separated client URLs of the etcd or Holdfast cluster that acts as discovery service.")
	f.StringVar(&c.V2URL, "discovery", "", "URL of a v2 discovery service. Refused on a member's first start, and ignored afterwards.")
	s := &c.connection
	f.DurationVar(&s.dialTimeout, "discovery-dial-timeout", dial, "Timeout for connecting to the discovery service.")
	f.DurationVar(&s.requestTimeout, "discovery-request-timeout", request, "Timeout for one request to the discovery service.")
	f.DurationVar(&s.keepaliveTime, "discovery-keepalive-time", keepalive, "Idle time after which the discovery service is pinged.")
	f.DurationVar(&s.keepaliveTimeout, "discovery-keepalive-timeout", keepaliveTimeout, "Timeout for a ping to the discovery service.")
	f.BoolVar(&s.plaintext, "discovery-insecure-transport", true, "Use no TLS for discovery, unless an https URL or a certificate flag asks for it.")
	f.BoolVar(&s.skipVerify, "discovery-insecure-skip-tls-verify", false, "Do not verify the certificate of the discovery service.")
	f.StringVar(&s.certFile, "discovery-cert", "", "Certificate `file` to present to the discovery service.")
	f.StringVar(&s.keyFile, "discovery-key", "", "Private key `file` of --discovery-cert.")
	f.StringVar(&s.caFile, "discovery-cacert", "", "CA bundle `file` that verifies the discovery service.")
	f.StringVar(&s.user, "discovery-user", "", "User of the discovery service, as NAME or NAME:PASSWORD.")
	f.StringVar(&s.password, "discovery-password", "", "Password of --discovery-user.")
}

// Enabled reports whether the flags select DNS or a discovery service.
func (c *Config) Enabled() bool { return c.Domain != "" || c.Endpoints != "" }

// Check validates the flags. listed reports whether --initial-cluster is set.
func (c *Config) Check(listed bool) error {
	var problems []error
	if c.Enabled() && listed || c.Domain != "" && c.Endpoints != "" {
		problems = append(problems, refuse("set only one of --initial-cluster, --discovery-srv and --discovery-endpoints"))
	}
	if (c.Token == "") != (c.Endpoints == "") {
		problems = append(problems, refuse("--discovery-token and --discovery-endpoints must be set together"))
	}
	return config.Join(problems...)
}

func refuse(format string, args ...any) error {
	return failure.New(failure.Config, config.Redact(fmt.Sprintf(format, args...)))
}
