package telemetry

import (
	"bytes"
	"net/http"
	"regexp"

	"github.com/klauspost/compress/gzhttp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// wholeBound matches a bucket or quantile label to which the OpenMetrics encoder has added ".0". A quote
// within a label's value is escaped, so no value matches.
var wholeBound = regexp.MustCompile(`(le="-?[0-9]+)\.0"}`)

// openMetricsHandler serves the OpenMetrics format with the labels of the text format. Prometheus 2
// stores a label as it is spelled, so le="1.0" would break the queries that select le="1".
func openMetricsHandler(registry *prometheus.Registry) http.Handler {
	encode := promhttp.HandlerFor(registry,
		promhttp.HandlerOpts{Registry: registry, EnableOpenMetrics: true, DisableCompression: true})
	return gzhttp.GzipHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := &bufferedPage{ResponseWriter: w}
		encode.ServeHTTP(page, r)
		_, _ = w.Write(wholeBound.ReplaceAll(page.body.Bytes(), []byte(`$1"}`))) // the scraper reports a failure
	}))
}

// bufferedPage keeps the body of a response instead of sending it.
type bufferedPage struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (p *bufferedPage) Write(data []byte) (int, error) { return p.body.Write(data) }
