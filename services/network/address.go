package network

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// addressCheck is etcd's rule that a caller's certificate must name the address it calls from.
type addressCheck struct {
	resolver host.Resolver
	// skipFlag names the flag that disables the check.
	skipFlag string
	// exempt, if set, reports whether a certificate passes from any address.
	exempt func(*x509.Certificate) bool
}

// verify accepts a certificate that has no subject alternative name, or one that is the remote
// address, that the address resolves to, or that resolves to the address. A nil check accepts all.
func (a *addressCheck) verify(ctx context.Context, state tls.ConnectionState, remote net.Addr) error {
	if a == nil || len(state.PeerCertificates) == 0 {
		return nil
	}
	leaf := state.PeerCertificates[0]
	if len(leaf.IPAddresses)+len(leaf.DNSNames) == 0 || a.exempt != nil && a.exempt(leaf) {
		return nil
	}
	from, err := netip.ParseAddrPort(remote.String())
	if err != nil {
		return fmt.Errorf("cannot check the caller's address: %w", err)
	}
	ip := from.Addr().Unmap().WithZone("")
	if leaf.VerifyHostname(ip.String()) == nil {
		return nil
	}
	found, err := a.inDNS(ctx, ip, leaf.DNSNames)
	if found {
		return nil
	}
	return errors.Join(fmt.Errorf("the certificate %q is for %v and %v, but the caller's address is %s: add the address to it or set %s",
		leaf.Subject, leaf.IPAddresses, leaf.DNSNames, ip, a.skipFlag), err)
}

// inDNS reports whether DNS links ip to one of names. The lookups run concurrently, because one of them may
// hang and the connecting peer gives up after two seconds. The error is that of one failed lookup.
func (a *addressCheck) inDNS(ctx context.Context, ip netip.Addr, names []string) (found bool, err error) {
	if len(names) == 0 {
		return false, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		found bool
		err   error
	}
	exact := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return strings.HasPrefix(name, "*.") })
	results := make(chan result, len(exact)+1)
	go func() {
		hosts, err := a.resolver.LookupAddr(ctx, ip.String())
		results <- result{slices.ContainsFunc(hosts, func(host string) bool { return covers(names, host) }), err}
	}()
	for _, name := range exact {
		go func() {
			ips, err := a.resolver.LookupNetIP(ctx, "ip", name)
			results <- result{slices.ContainsFunc(ips, func(other netip.Addr) bool { return other.Unmap() == ip }), err}
		}()
	}
	for range cap(results) {
		switch r := <-results; {
		case r.found:
			return true, nil
		case r.err != nil:
			err = r.err
		}
	}
	return false, err
}

// covers reports whether host is one of names. As in etcd, a wildcard covers any number of labels.
func covers(names []string, host string) bool {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return slices.ContainsFunc(names, func(name string) bool {
		name = strings.ToLower(name)
		return name == host || strings.HasPrefix(name, "*.") && strings.HasSuffix(host, name[1:])
	})
}

// ownCertificate returns a function that recognizes the current certificate of one of store's files.
func ownCertificate(store *certs.Store, file string) func(*x509.Certificate) bool {
	return func(c *x509.Certificate) bool { return slices.ContainsFunc(store.Certificates()[file], c.Equal) }
}
