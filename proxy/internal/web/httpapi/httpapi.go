// Package httpapi serves the proxy's HTTP routes: /health, /livez, /readyz and /version in etcd's
// formats, and /metrics.
package httpapi

import (
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/freshness"
	"github.com/holdfastdb/holdfast/services/base/version"
)

// Config holds the dependencies of an API.
type Config struct {
	Calls     *calls.Client
	Topology  *topology.Follower
	Prober    *topology.Prober
	Freshness *freshness.Checker
	Metrics   prometheus.Registerer
}

// API holds the state behind the routes. It is safe for concurrent use.
type API struct {
	config    Config
	draining  atomic.Bool
	stranding stranding
	// healthy and unhealthy are the metrics of /health, and lastCheck and checks those of /livez and /readyz.
	healthy, unhealthy prometheus.Counter
	lastCheck          *prometheus.GaugeVec
	checks             *prometheus.CounterVec
}

// New returns an API and registers its metrics.
func New(config Config) *API {
	factory := promauto.With(config.Metrics)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return &API{
		config:    config,
		healthy:   counter("etcd_server_health_success", "The total number of successful health checks."),
		unhealthy: counter("etcd_server_health_failures", "The total number of failed health checks."),
		lastCheck: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_server_healthcheck", Help: "The result of each kind of healthcheck.",
		}, []string{"type", "name"}),
		checks: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_healthchecks_total", Help: "The total number of each kind of healthcheck.",
		}, []string{"type", "name", "status"}),
	}
}

// Handler returns the routes. metrics, if not nil, is served at /metrics.
func (a *API) Handler(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/health", a.health)
	for kind, all := range map[string]func() []check{"livez": a.livez, "readyz": a.readyz} {
		handler := a.serveChecks(kind, all)
		mux.Handle("/"+kind, handler)
		mux.Handle("/"+kind+"/{check}", handler)
	}
	mux.HandleFunc("/version", serveVersion)
	if metrics != nil {
		mux.Handle("/metrics", metrics)
	}
	return mux
}

// Drain makes /health and /readyz fail from now on, so that load balancers send no more calls.
func (a *API) Drain() { a.draining.Store(true) }

// Draining reports whether Drain has been called.
func (a *API) Draining() bool { return a.draining.Load() }

func serveVersion(w http.ResponseWriter, r *http.Request) {
	if get(w, r) {
		version.ServeHTTP(w, r)
	}
}

// get reports whether the request is a GET. It answers any other method with 405, as etcd does.
func get(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodGet {
		return true
	}
	w.Header().Set("Allow", http.MethodGet)
	http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
	return false
}
