package gateway

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// AllowList lists origins or host names. If it is empty or has "*", it allows all.
type AllowList []string

// ParseAllowList parses a comma-separated list.
func ParseAllowList(text string) AllowList {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

// Allows reports whether the list allows a name.
func (l AllowList) Allows(name string) bool { return l.all() || l.has(name) }

func (l AllowList) all() bool { return len(l) == 0 || slices.Contains(l, "*") }

func (l AllowList) has(name string) bool {
	return slices.ContainsFunc(l, func(listed string) bool { return strings.EqualFold(listed, name) })
}

// foreign reports whether a request comes from a web page of another origin.
func foreign(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return false
	}
	page, err := url.Parse(origin)
	return err != nil || !strings.EqualFold(page.Host, r.Host)
}

// GuardBrowsers applies --cors and --host-whitelist to every request. The list of hosts stops a web page
// from reaching a plaintext port through its own DNS name; with TLS, the certificate does that.
func GuardBrowsers(origins, hosts AllowList, refused Refusals, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if r.TLS == nil && !hosts.Allows(host) {
			refused.deny(w, r, fmt.Sprintf("holdfast: the Host header was unrecognized: add %q to --host-whitelist, or use TLS", host), http.StatusMisdirectedRequest)
			return
		}
		header, origin := w.Header(), "*"
		if !origins.all() {
			origin = r.Header.Get("Origin")
			header.Set("Vary", "Origin")
		}
		if origins.Allows(origin) {
			header.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
			header.Set("Access-Control-Allow-Origin", origin)
			header.Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
		}
		if r.Method != http.MethodOptions {
			next.ServeHTTP(w, r)
		}
	})
}
