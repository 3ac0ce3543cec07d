package app

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/health"
	"github.com/holdfastdb/holdfast/services/telemetry"
	"github.com/holdfastdb/holdfast/services/timing"
	"github.com/holdfastdb/holdfast/services/version"
)

// httpHandler serves /metrics and /health.
func (n *Node) httpHandler(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), n.cfg.timing().Of(2*timing.T))
		defer cancel()
		err := n.Healthy(ctx)
		warning, outnumbered := n.conflict()
		if err != nil && warning != "" && !outnumbered { // it may have taken the voters that are missing
			err = fmt.Errorf("%w; %s", err, warning)
		}
		if err != nil || warning == "" {
			health.Handler(func() error { return err }).ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]string{"health": "true", "reason": warning}) // fails only if the client has gone
	})
	return telemetry.WithProfiles(n.cfg.Profiles, mux)
}

// PeerHTTP returns the handler for etcd's routes on the peer port: /version and /members.
func (n *Node) PeerHTTP() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /version", version.ServeHTTP)
	mux.HandleFunc("GET /members", func(w http.ResponseWriter, _ *http.Request) {
		members := []json.RawMessage{}
		for _, m := range n.views.Members().Members() {
			_, row, err := member.Row(m) // etcd stores and serves the same JSON
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			members = append(members, row)
		}
		w.Header().Set("X-Etcd-Cluster-ID", fmt.Sprintf("%x", n.clusterID))
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(members) // fails only if the client has gone
	})
	return mux
}
