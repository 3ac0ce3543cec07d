package telemetry

import (
	"bytes"
	"net/http"
	"regexp"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// wholeBound matches a bucket or quantile label to which the OpenMetrics encoder has added ".0". A quote
// within a label's value is escaped, so no value matches.
var wholeBound = regexp.MustCompile(`(le="-?[0-9]+)\.0"}`)

// openMetricsHandler serves the OpenMetrics format with the labels of the text format. Prometheus 2
// stores a label as it is spelled, so le="1.0" would break the queries that select le="1".
func openMetricsHandler(registry *prometheus.Registry) http.Handler {
	encode := promhttp.HandlerFor(distinctFamilies{registry},
		promhttp.HandlerOpts{Registry: registry, EnableOpenMetrics: true, DisableCompression: true})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := &bufferedPage{ResponseWriter: w}
		encode.ServeHTTP(page, r)
		_, _ = w.Write(wholeBound.ReplaceAll(page.body.Bytes(), []byte(`$1"}`))) // the scraper reports a failure
	})
}

// distinctFamilies keeps the name of every series valid in OpenMetrics. That format names the family of a counter
// without "_total", so go_memstats_alloc_bytes_total would clash with the gauge go_memstats_alloc_bytes. Such a
// counter is declared without a type, as the encoder does for one that lacks the suffix.
type distinctFamilies struct{ prometheus.Gatherer }

func (g distinctFamilies) Gather() ([]*dto.MetricFamily, error) {
	families, err := g.Gatherer.Gather()
	taken := map[string]bool{}
	for _, family := range families { // sorted by name, so the shorter one comes first
		if family.GetType() == dto.MetricType_COUNTER && taken[strings.TrimSuffix(family.GetName(), "_total")] {
			family.Type = dto.MetricType_UNTYPED.Enum()
			for _, metric := range family.GetMetric() {
				metric.Untyped = &dto.Untyped{Value: new(metric.GetCounter().GetValue())}
			}
		}
		taken[family.GetName()] = true
	}
	return families, err
}

// bufferedPage keeps the body of a response instead of sending it.
type bufferedPage struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (p *bufferedPage) Write(data []byte) (int, error) { return p.body.Write(data) }
