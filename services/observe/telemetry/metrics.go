package telemetry

import (
	"compress/gzip"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"

	"github.com/klauspost/compress/gzhttp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfastdb/holdfast/services/base/version"
)

// NewRegistry returns the registry on which a process's services register their metrics. It already
// has the Go runtime and process collectors and holdfast_build_info, a constant 1 with the labels
// version, component and goversion.
func NewRegistry(component string) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "holdfast_build_info",
		Help: "Build information: version, component and Go version. Always 1.",
		ConstLabels: prometheus.Labels{
			"version": version.Holdfast, "component": component, "goversion": runtime.Version(),
		},
	})
	build.Set(1)
	registry.MustRegister(build, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(descriptorGauges()...)
	return registry
}

// hasExemplars is set once the process exports traces.
var hasExemplars atomic.Bool

// MetricsHandler returns the /metrics handler for registry. It offers the OpenMetrics format, which has
// exemplars, only if the process exports traces.
func MetricsHandler(registry *prometheus.Registry) http.Handler {
	plain := promhttp.HandlerFor(registry, promhttp.HandlerOpts{Registry: registry, DisableCompression: true})
	withExemplars := openMetricsHandler(registry)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hasExemplars.Load() && strings.Contains(r.Header.Get("Accept"), "application/openmetrics-text") {
			withExemplars.ServeHTTP(w, r)
		} else {
			plain.ServeHTTP(w, r)
		}
	})
	// promhttp has no option for the level of compression. NewWrapper fails only for an invalid option.
	compress, _ := gzhttp.NewWrapper(gzhttp.CompressionLevel(gzip.BestSpeed), gzhttp.EnableZstd(false))
	return withWriteTimeout(compress(promhttp.InstrumentMetricHandler(registry, handler)), writeTimeout)
}
