package config

import (
	"fmt"
	"net"
	"net/url"
	"path"
	"strings"
)

// Socket is where a URL is bound or dialed.
type Socket struct {
	// Network is "tcp" or "unix". Address is host:port, or the path of the socket file.
	Network, Address string
	// TLS is true for the schemes https and unixs.
	TLS bool
}

// ParseSocket returns the socket of a URL, or of host:port, which means http. As in etcd, the path
// of a Unix socket is everything after "://", so unix://localhost:2379 is a file in the working
// directory.
func ParseSocket(endpoint string) (Socket, error) {
	scheme, address, ok := strings.Cut(endpoint, "://")
	if !ok {
		scheme, address = "http", endpoint
	}
	if unescaped, err := url.PathUnescape(address); err == nil && ok {
		address = unescaped
	}
	_, _, err := net.SplitHostPort(address)
	switch {
	case (scheme == "http" || scheme == "https") && err == nil:
		return Socket{Network: "tcp", Address: address, TLS: scheme == "https"}, nil
	case isUnix(scheme) && address != "":
		return Socket{Network: "unix", Address: address, TLS: scheme == "unixs"}, nil
	}
	return Socket{}, fmt.Errorf("%q is not an endpoint: use http://host:port, https://host:port, unix://path or unixs://path", endpoint)
}

// ServerName returns the name that the certificate of a server at this socket must have. For a Unix
// socket that is the file's base name without a port, as in etcd's client.
func (s Socket) ServerName() string {
	name := path.Base(s.Address)
	if host, _, err := net.SplitHostPort(name); err == nil {
		name, _, _ = strings.Cut(host, "%") // certificates have no IPv6 zones
	}
	return name
}

// DialAddress returns the form in which processes announce and compare an endpoint, given as a URL or
// host:port. It is host:port for http, which every release understands, and the URL for the other
// schemes. It does not validate.
func DialAddress(endpoint string) string {
	endpoint = strings.TrimSuffix(strings.TrimSpace(endpoint), "/")
	if u, err := url.Parse(endpoint); err == nil && u.Scheme == "http" && u.Host != "" {
		return u.Host
	}
	return endpoint
}

func isUnix(scheme string) bool { return scheme == "unix" || scheme == "unixs" }
