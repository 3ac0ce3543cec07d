package connect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/host"
)

func declareDiscovery(f *pflag.FlagSet) {
	f.StringP("discovery-srv", "d", "", "Take the endpoints from the etcd-client SRV records of this `domain`.")
	f.String("discovery-srv-name", "", "`Suffix` of the SRV service names, as in _etcd-client-SUFFIX._tcp.")
	f.Bool("insecure-discovery", true, "If false, use only SRV records for TLS, and certificates for their domain.")
}

// discover replaces the endpoints with those in the SRV records of --discovery-srv, if that is set.
func (c *Flags) discover(ctx context.Context, f *pflag.FlagSet) (err error) {
	domain, _ := f.GetString("discovery-srv") // empty for a command with two clusters, which lacks these flags
	if domain == "" {
		return nil
	}
	if insecure, _ := f.GetBool("insecure-discovery"); !insecure {
		c.serverName = domain
	}
	c.Endpoints, err = Discover(ctx, f)
	return err
}

// Discover returns the endpoints in the SRV records that etcdctl's discovery flags select. If there are none it returns
// an error, where etcdctl falls back to other endpoints, which may be another cluster's.
func Discover(ctx context.Context, f *pflag.FlagSet) (endpoints []string, _ error) {
	domain, _ := f.GetString("discovery-srv")
	suffix, _ := f.GetString("discovery-srv-name")
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	cause := errors.New("it has no records")
	lookUp := func(scheme, service string) {
		service = strings.TrimSuffix(service+"-"+suffix, "-")
		_, records, err := host.Current().Resolver.LookupSRV(ctx, service, "tcp", domain)
		if err != nil {
			cause = err
		}
		for _, r := range records {
			address := net.JoinHostPort(strings.TrimSuffix(r.Target, "."), strconv.Itoa(int(r.Port)))
			endpoints = append(endpoints, scheme+"://"+address)
		}
	}
	lookUp("https", "etcd-client-ssl")
	if insecure, _ := f.GetBool("insecure-discovery"); insecure {
		lookUp("http", "etcd-client")
	}
	if len(endpoints) == 0 {
		return nil, fmt.Errorf("found no endpoint for --discovery-srv or ETCDCTL_DISCOVERY_SRV %q: %w; "+
			"name the cluster with --endpoints", domain, cause)
	}
	return endpoints, nil
}
