package gateway

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/gorilla/websocket"

	"github.com/holdfastdb/holdfast/proxy/internal/web/access"
)

// AllowList lists origins or host names. "*" allows all.
type AllowList []string

// ParseAllowList parses a comma-separated list.
func ParseAllowList(text string) AllowList {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

// Allows reports whether the list allows a name.
func (l AllowList) Allows(name string) bool { return l.all() || l.has(name) }

func (l AllowList) all() bool { return slices.Contains(l, "*") }

func (l AllowList) has(name string) bool {
	return slices.ContainsFunc(l, func(listed string) bool { return strings.EqualFold(listed, name) })
}

// checkPage returns an error if a request comes from a web page that may not call the API. A browser sends an Origin
// with every POST and WebSocket, so a request without one is not from a page.
func (g *gateway) checkPage(r *http.Request) error {
	switch origin := r.Header.Get("Origin"); {
	case origin == "", g.config.Origins.Allows(origin), isWebSocketLibrary(r):
		return nil
	case access.ForeignOrigin(r):
		return errors.New("holdfast: the page's origin is not listed in --cors")
	case r.TLS == nil && !access.KnownHost(r, g.config.Hosts): // with TLS, the certificate proves the name
		return errors.New("holdfast: the page's host name is not listed in --host-whitelist, nor its origin in --cors")
	}
	return nil
}

// isWebSocketLibrary reports whether a request is the handshake of a program that names the server as its origin,
// perhaps without scheme or port. A page cannot remove its browser's headers from a handshake.
func isWebSocketLibrary(r *http.Request) bool {
	isBrowser := strings.HasPrefix(r.UserAgent(), "Mozilla/") || r.Header.Get("Accept-Language") != ""
	if isBrowser || r.Method != http.MethodGet || !websocket.IsWebSocketUpgrade(r) {
		return false
	}
	origin := strings.TrimSuffix(r.Header.Get("Origin"), "/")
	if _, host, hasScheme := strings.Cut(origin, "://"); hasScheme {
		origin = host
	}
	return strings.EqualFold(origin, r.Host) || strings.EqualFold(strings.Trim(origin, "[]"), access.Hostname(r))
}

// GuardBrowsers adds the CORS headers for the origins, and refuses plaintext requests for other hosts than those
// listed, if any are.
func GuardBrowsers(origins, hosts AllowList, refused Refusals, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if r.TLS == nil && len(hosts) > 0 && !hosts.Allows(host) {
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
