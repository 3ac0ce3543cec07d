// Package httpapi serves a node's HTTP routes and decides whether the node is healthy.
package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// Healthy returns why the member is not healthy, or nil. It waits for a linearizable read until ctx ends.
func Healthy(ctx context.Context, b *backend.Backend) error {
	if verdict := b.MemberStatus().Judge(); verdict.Ready != nil && !verdict.Starting {
		return verdict.Ready
	}
	err := b.Node.Readable(ctx)
	status := b.MemberStatus() // again, because a join may have finished meanwhile
	if err != nil {
		status.AwaitsAuth = false // it is a consequence of the failed read
	}
	return cmp.Or(status.Judge().Ready, err)
}

// Monitoring returns the handler for /metrics and /health. timeout limits a health check.
func Monitoring(b *backend.Backend, timeout time.Duration, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		err := Healthy(ctx, b)
		warning, outnumbered := b.Conflict()
		if err != nil && warning != "" && !outnumbered { // it may have taken the voters that are missing
			err = fmt.Errorf("%w; %s", err, warning)
		}
		if err != nil || warning == "" {
			health.Handler(func() error { return err }).ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		body := map[string]string{"health": "true", "reason": warning}
		_ = json.NewEncoder(w).Encode(body) // fails only if the client has gone
	})
	return mux
}

// Peer returns the handler for etcd's routes on the peer port: /version and /members.
func Peer(clusterID uint64, views *node.Views) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /version", version.ServeHTTP)
	mux.HandleFunc("GET /members", func(w http.ResponseWriter, _ *http.Request) {
		members := []json.RawMessage{}
		for _, m := range views.Members().Members() {
			_, row := member.Row(m) // etcd stores and serves the same JSON
			members = append(members, row)
		}
		w.Header().Set("X-Etcd-Cluster-ID", fmt.Sprintf("%x", clusterID))
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(members) // fails only if the client has gone
	})
	return mux
}
