// Package access has the checks that the HTTP listeners share. They keep out web pages of other sites, and
// callers that the client port would not accept.
package access

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// ForeignOrigin reports whether a request has an Origin other than its own Host. The scheme is not compared,
// because a load balancer may terminate TLS.
func ForeignOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return false
	}
	page, err := url.Parse(origin)
	return err != nil || !strings.EqualFold(page.Host, r.Host)
}

// Hostname returns the Host of a request without its port.
func Hostname(r *http.Request) string { return (&url.URL{Host: r.Host}).Hostname() }

// KnownHost reports whether a request is for an IP address, localhost or one of the hosts. Any other name may belong to
// a web site that has pointed it at this server (DNS rebinding).
func KnownHost(r *http.Request, hosts []string) bool {
	name := strings.TrimSuffix(Hostname(r), ".")
	isName := func(host string) bool { return strings.EqualFold(host, name) }
	_, err := netip.ParseAddr(name)
	return err == nil || isName("localhost") || slices.ContainsFunc(hosts, isName)
}
