package console

import (
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/web/access"
)

// policy allows the console's own files and API and nothing else. Trusted Types make the browser
// refuse any assignment of text as HTML.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// guard keeps other web sites away from the console. The Host check stops DNS rebinding, and the
// Origin check stops cross-site requests. A write must also have the type JSON, which a browser sends to
// another origin only after a preflight request that the console never grants.
func (c console) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range map[string]string{
			"Content-Security-Policy": policy, "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin",
			"Cross-Origin-Resource-Policy": "same-origin", "Cross-Origin-Opener-Policy": "same-origin", "Cache-Control": "no-store",
		} {
			w.Header().Set(name, value)
		}
		switch shutOut := c.Reach.Check(r); {
		case !access.KnownHost(r, c.Hosts):
			c.refuse(w, r, "holdfast: this host name is not listed in --console-hosts", http.StatusMisdirectedRequest)
		case foreign(r):
			c.refuse(w, r, "holdfast: the console refuses requests from other origins", http.StatusForbidden)
		case shutOut != nil && needsKeys(r):
			refusal := status.Error(codes.PermissionDenied, shutOut.Error())
			c.Refused(c.AsClient(r.Context(), r), refusal)
			writeError(w, refusal) // the page shows it
		case writes(r) && !c.Writes:
			c.refuse(w, r, "holdfast: the console is read-only: start it with --console-writes to change keys", http.StatusForbidden)
		case writes(r) && r.Header.Get("Content-Type") != "application/json":
			c.refuse(w, r, "holdfast: a change needs the Content-Type application/json", http.StatusUnsupportedMediaType)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (c console) refuse(w http.ResponseWriter, r *http.Request, text string, code int) {
	c.Refused(c.AsClient(r.Context(), r), status.Error(codes.PermissionDenied, text))
	http.Error(w, text, code)
}

// writes reports whether a request may change keys. Any POST to the API but a login may, so a new route is guarded too.
func writes(r *http.Request) bool {
	return r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, "/api/") && r.URL.Path != "/api/login"
}

// needsKeys reports whether a request may show or change keys. Any route of the API may unless it is listed here, so
// a new one is guarded too.
func needsKeys(r *http.Request) bool {
	route, isAPI := strings.CutPrefix(r.URL.Path, "/api/")
	return isAPI && !slices.Contains([]string{"session", "login", "overview", "member"}, route)
}

// foreign reports whether another origin made the request. A link to the page is fine.
func foreign(r *http.Request) bool {
	if access.ForeignOrigin(r) {
		return true
	}
	site := r.Header.Get("Sec-Fetch-Site")
	return strings.HasPrefix(r.URL.Path, "/api/") && site != "" && site != "same-origin" && site != "none"
}
