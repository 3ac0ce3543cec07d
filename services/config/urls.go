package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Role is the purpose of a URL list, which determines how it is validated.
type Role int

const (
	// Listen URLs are bound locally. The host must be an IP address or localhost.
	Listen Role = iota
	// Advertise URLs are published to other processes. The host may be a name.
	Advertise
)

// URLs is a pflag.Value for a comma-separated list of URLs. As in etcd, an http or https URL needs a
// host and a port and must not have a path, and a unix or unixs URL names a socket file. The list is
// sorted in etcd's order and has no duplicates.
type URLs struct {
	role Role
	list []url.URL
}

// NewURLs returns a URLs whose default is list, which may be empty. It panics if the default is
// invalid.
func NewURLs(role Role, list ...string) *URLs {
	u := &URLs{role: role}
	if len(list) > 0 {
		if err := u.Set(strings.Join(list, ",")); err != nil {
			panic(err)
		}
	}
	return u
}

// Set validates text and replaces the list. An empty text clears the list.
func (u *URLs) Set(text string) error {
	if text == "" {
		u.list = nil
		return nil
	}
	if strings.Contains(text, "@") { // before the list is split: a password may contain a comma
		return errCredentials
	}
	list, err := parseURLs(strings.Split(text, ","))
	if err != nil {
		return err
	}
	for _, one := range list {
		if err := u.role.check(one); err != nil {
			return err
		}
	}
	u.list = list
	return nil
}

// String returns the comma-separated list.
func (u *URLs) String() string { return strings.Join(u.Strings(), ",") }

// Type returns the placeholder shown in the help text.
func (u *URLs) Type() string { return "urls" }

// List returns the URLs. The caller must not modify the slice.
func (u *URLs) List() []url.URL { return u.list }

// Strings returns the URLs as strings.
func (u *URLs) Strings() []string {
	texts := make([]string, len(u.list))
	for i := range u.list {
		texts[i] = u.list[i].String()
	}
	return texts
}

// DialAddresses returns the DialAddress of each URL.
func (u *URLs) DialAddresses() []string {
	addresses := u.Strings()
	for i := range addresses {
		addresses[i] = DialAddress(addresses[i])
	}
	return addresses
}

// HostPorts returns the "host:port" of each URL. That loses the scheme; see DialAddresses.
func (u *URLs) HostPorts() []string {
	hosts := make([]string, len(u.list))
	for i := range u.list {
		hosts[i] = u.list[i].Host
	}
	return hosts
}

// parseURLs parses, sorts and deduplicates URLs, applying the rules common to all roles.
func parseURLs(texts []string) ([]url.URL, error) {
	list := make([]url.URL, 0, len(texts))
	for _, text := range texts {
		one, err := parseURL(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		list = append(list, one)
	}
	slices.SortFunc(list, func(a, b url.URL) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(list), nil
}

var errCredentials = errors.New("the URL must not contain a path, user or password: use http://host:port")

func parseURL(text string) (url.URL, error) {
	if strings.Contains(text, "@") {
		return url.URL{}, errCredentials
	}
	if text == "" {
		return url.URL{}, errors.New("the list has an empty entry: use http://host:port[,http://host:port]")
	}
	u, err := url.Parse(bracketed(text))
	if err != nil || !utf8.ValidString(u.Host) {
		return url.URL{}, fmt.Errorf("%s is not a URL: use http://host:port", text)
	}
	switch u.Scheme {
	case "http", "https":
	case "unix", "unixs":
		if !strings.Contains(text, "://") || u.Host+u.Path == "" || strings.ContainsAny(text, "?#") {
			return url.URL{}, fmt.Errorf("%s does not name a socket file: use %s:///path", text, u.Scheme)
		}
		return *u, nil
	default:
		return url.URL{}, fmt.Errorf("%s: the scheme must be http, https, unix or unixs, as in http://host:port", text)
	}
	_, port, err := net.SplitHostPort(u.Host)
	if err != nil || port == "" {
		return url.URL{}, fmt.Errorf("%s has no port: use http://host:port", text)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return url.URL{}, fmt.Errorf("%s: the port must be a number from 0 to 65535", text)
	}
	if u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		return url.URL{}, fmt.Errorf("%s: the URL must not have a path, query or fragment", text)
	}
	return *u, nil
}

// bracketed adds missing brackets around an IPv6 address that is followed by a port, as produced by
// expanding http://$(POD_IP):2380.
func bracketed(text string) string {
	scheme, rest, _ := strings.Cut(text, "://")
	host, port, hasPort := strings.CutLast(rest, ":")
	if ip, err := netip.ParseAddr(host); !hasPort || err != nil || ip.Is4() {
		return text
	}
	return scheme + "://[" + host + "]:" + port
}

// check applies the role's rules to a URL returned by parseURL.
func (r Role) check(u url.URL) error {
	host := u.Hostname()
	switch {
	case isUnix(u.Scheme):
	case r == Listen && host != "localhost" && net.ParseIP(host) == nil:
		return fmt.Errorf("%s: the host of a listen URL must be an IP address or localhost, for example http://0.0.0.0:%s",
			u.String(), u.Port())
	case host == "":
		return fmt.Errorf("%s has no host: an advertised URL needs a host name or IP address", u.String())
	}
	return nil
}
