package grpcserver

import (
	"log/slog"
	"net/http"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/services/network/grpcserver/internal/h2split"
)

const downgraded = "a gRPC call arrived over HTTP/1, but members and services need HTTP/2: " +
	"make the reverse proxy in between forward gRPC (nginx: grpc_pass, not proxy_pass) or TCP"

// refuseDowngraded logs and refuses the gRPC calls that a reverse proxy has forwarded over HTTP/1. The caller sees
// Unavailable. It would take a 404 for Unimplemented, and this process for another program.
func refuseDowngraded(logger *slog.Logger, next http.Handler) http.Handler {
	warnings := &rate.Sometimes{Interval: warnEvery}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 1 || !h2split.IsGRPC(r.Header.Get("Content-Type")) {
			next.ServeHTTP(w, r)
			return
		}
		warnings.Do(func() { logger.Warn(downgraded, "remote", r.RemoteAddr) })
		w.Header().Set("Connection", "close") // otherwise net/http first waits for the end of a stream's body
		http.Error(w, downgraded, http.StatusServiceUnavailable)
	})
}
