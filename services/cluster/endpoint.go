package cluster

import (
	"strings"

	"github.com/holdfastdb/holdfast/services/config"
)

// Endpoint is where a node or service is reached.
type Endpoint struct {
	// Scheme is "http" unless the URL has another one.
	Scheme string
	// Address is host:port. It identifies the endpoint in a State and in a Pool. In a Client's State and Pool
	// it is a config.DialAddress, so that http and https on one port are different endpoints.
	Address string
}

// dialEndpoint accepts a URL or host:port. It does not validate: a malformed address fails when it is dialled, and is
// reported like any other unreachable one.
func dialEndpoint(text string) Endpoint {
	address := config.DialAddress(text)
	if scheme, _, ok := strings.Cut(address, "://"); ok {
		return Endpoint{Scheme: scheme, Address: address}
	}
	return Endpoint{Scheme: "http", Address: address}
}
