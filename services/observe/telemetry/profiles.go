package telemetry

import (
	"io"
	"net/http"
	"net/http/pprof"
	"os"
	"strings"

	"github.com/holdfastdb/holdfast/services/config"
)

// WithProfiles returns a handler that serves Go runtime profiles under /debug/pprof/, like etcd's
// --enable-pprof, and passes other requests to next. If enabled is false, it returns next. Profiles
// expose process internals, so only trusted clients should be able to fetch them.
func WithProfiles(enabled bool, next http.Handler) http.Handler {
	if !enabled {
		return next
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	all := http.NewServeMux()
	all.Handle("/", next)
	all.Handle("/debug/pprof/", withWriteTimeout(mux, writeTimeout))
	return all
}

// cmdline is pprof.Cmdline with credentials masked.
func cmdline(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, strings.Join(config.RedactArgs(os.Args), "\x00")) //nolint:gosec // sent as plain text, with nosniff
}
