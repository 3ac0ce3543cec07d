package initialcluster

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// FromDNS returns the members in the SRV records, in the syntax of --initial-cluster. Records that match
// one of peerURLs get the given name. DNS has no names for the others, so they are named by their URL.
//
// A target that does not resolve yet is kept, unlike in etcd, so that all members derive the same
// cluster ID from the same records.
func (c *Config) FromDNS(ctx context.Context, name string, peerURLs []string, log *slog.Logger) (string, error) {
	urls, err := c.lookup(ctx, log)
	if err != nil {
		return "", err
	}
	entries, found := make([]string, len(urls)), false
	for i, url := range urls {
		entries[i] = url + "=" + url
		if slices.ContainsFunc(peerURLs, func(own string) bool { return config.SameURLs(ctx, []string{own}, []string{url}) }) {
			entries[i], found = name+"="+url, true
		}
	}
	if !found {
		return "", refuse("the SRV records of %s list %s, and none of them is --initial-advertise-peer-urls=%s: add a record or fix the flag",
			c.Domain, strings.Join(urls, ","), strings.Join(peerURLs, ","))
	}
	return strings.Join(entries, ","), nil
}

// lookup returns the sorted peer URLs of both SRV services. One of the two usually does not exist.
func (c *Config) lookup(ctx context.Context, log *slog.Logger) ([]string, error) {
	lookupSRV := c.LookupSRV
	if lookupSRV == nil {
		lookupSRV = host.Current().Resolver.LookupSRV
	}
	var urls, failures []string
	for _, kind := range []struct{ scheme, service string }{{"https", "etcd-server-ssl"}, {"http", "etcd-server"}} {
		if c.ServiceSuffix != "" {
			kind.service += "-" + c.ServiceSuffix
		}
		_, records, err := lookupSRV(ctx, kind.service, "tcp", c.Domain)
		if err != nil {
			log.Debug("SRV lookup failed", "service", kind.service, "error", err)
			failures = append(failures, err.Error())
			continue
		}
		for _, record := range records {
			host := strings.TrimSuffix(record.Target, ".")
			urls = append(urls, kind.scheme+"://"+net.JoinHostPort(host, strconv.Itoa(int(record.Port))))
		}
	}
	if len(urls) == 0 {
		return nil, refuse("--discovery-srv found no members in %s: add SRV records or fix the flag (%s)", c.Domain, strings.Join(failures, "; "))
	}
	slices.Sort(urls)
	return slices.Compact(urls), nil
}
