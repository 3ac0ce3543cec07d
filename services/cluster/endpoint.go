package cluster

import (
	"net/url"
	"strings"
)

// Endpoint is where a node or service is reached.
type Endpoint struct {
	// Scheme is "http" unless the URL has another one.
	Scheme string
	// Address is host:port. It identifies the endpoint in a State and in a Pool.
	Address string
}

// ParseEndpoint accepts a URL or host:port. It does not validate: a malformed address fails when it
// is dialled, and is reported like any other unreachable one.
func ParseEndpoint(text string) Endpoint {
	text = strings.TrimSpace(text)
	if u, err := url.Parse(text); err == nil && u.Scheme != "" && u.Host != "" {
		return Endpoint{Scheme: u.Scheme, Address: u.Host}
	}
	return Endpoint{Scheme: "http", Address: strings.TrimSuffix(text, "/")}
}
