package config

import (
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// HostName returns the host name, as the default for the named flag. The error names the flag and
// is of kind failure.Config.
func HostName(flag string) (string, error) {
	name, err := host.Current().Name()
	if err != nil {
		return "", failure.Wrap(failure.Config, flag+" is required because the host name is unavailable", err)
	}
	return strings.ToValidUTF8(name, "?"), nil
}

// DefaultPeerAddress returns the DialAddress to advertise when --advertise-peer-urls is not set: the
// first of listen (--listen-peer-urls), with the host name in place of a wildcard address, which
// other hosts cannot dial. Errors are of kind failure.Config.
func DefaultPeerAddress(listen *URLs) (string, error) {
	listened := listen.List()
	if len(listened) == 0 {
		return "", failure.New(failure.Config, "--listen-peer-urls is empty: set it to a URL on which proxies can connect")
	}
	first := listened[0]
	if isUnix(first.Scheme) {
		return first.String(), nil
	}
	host, port, err := net.SplitHostPort(first.Host)
	if err != nil {
		return "", failure.Wrap(failure.Config, "--listen-peer-urls is malformed", err)
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		if host, err = HostName("--advertise-peer-urls"); err != nil {
			return "", err
		}
	}
	return DialAddress(first.Scheme + "://" + net.JoinHostPort(host, port)), nil
}

// WithHostName returns a listener's address with the host name in place of a wildcard, which says nothing to
// other hosts. It returns any other address unchanged, and also if the host name is unavailable.
func WithHostName(address string) string {
	bound, err := netip.ParseAddrPort(address)
	if err != nil || !bound.Addr().IsUnspecified() {
		return address
	}
	name, err := HostName("")
	if err != nil {
		return address
	}
	return net.JoinHostPort(name, strconv.Itoa(int(bound.Port())))
}
