package config

import (
	"context"
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// resolveTimeout limits the DNS lookups of one comparison.
const resolveTimeout = 10 * time.Second

// SameURLs reports whether two lists of URLs name the same endpoints. Two URLs match if scheme and
// port are equal and their hosts are equal or share an IP address. Host names are resolved only when
// the texts differ; a name that does not resolve matches only itself.
func SameURLs(ctx context.Context, a, b []string) bool {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	if missing, _ := unmatched(ctx, a, b); missing != "" {
		return false
	}
	missing, _ := unmatched(ctx, b, a)
	return missing == ""
}

// unmatched returns the first of urls that matches none of among, or "", and the lookup errors that
// may explain the mismatch.
func unmatched(ctx context.Context, urls, among []string) (string, error) {
	for _, one := range urls {
		var errs error
		if !slices.Contains(among, one) && !slices.ContainsFunc(among, func(other string) bool {
			same, err := sameURL(ctx, one, other)
			errs = errors.Join(errs, err)
			return same
		}) {
			return one, errs
		}
	}
	return "", nil
}

func sameURL(ctx context.Context, a, b string) (bool, error) {
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	if err := errors.Join(errX, errY); err != nil {
		return false, err
	}
	portX, _ := strconv.Atoi(x.Port())
	portY, _ := strconv.Atoi(y.Port())
	if x.Scheme != y.Scheme || portX != portY || isUnix(x.Scheme) && a != b {
		return false, nil
	}
	if strings.EqualFold(x.Hostname(), y.Hostname()) {
		return true, nil
	}
	ipsX, errX := host.Current().LookUp(ctx, x.Hostname())
	ipsY, errY := host.Current().LookUp(ctx, y.Hostname())
	return slices.ContainsFunc(ipsX, func(ip netip.Addr) bool {
		return slices.ContainsFunc(ipsY, func(other netip.Addr) bool { return ip.Unmap() == other.Unmap() })
	}), errors.Join(errX, errY)
}
