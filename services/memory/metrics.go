package memory

import "github.com/prometheus/client_golang/prometheus"

// metrics makes a Queue a prometheus.Collector.
type metrics struct {
	prometheus.Collector
	waited  prometheus.Histogram
	refused prometheus.Counter
}

func newMetrics(name string, q *Queue) *metrics {
	label := prometheus.Labels{"queue": name}
	m := &metrics{
		waited: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "holdfast_queue_wait_seconds", Help: "Time that work waited in an overload queue. Work that did not wait is not counted.",
			ConstLabels: label, Buckets: prometheus.ExponentialBuckets(0.001, 4, 9),
		}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_queue_refused_total", Help: "Calls refused because an overload queue was full or they waited too long.", ConstLabels: label,
		}),
	}
	waiting := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_queue_waiting", Help: "Calls that wait in an overload queue.", ConstLabels: label,
	}, func() float64 { return float64(q.Waiting()) })
	used := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_queue_used_ratio", Help: "Share of an overload queue's capacity that is in use.", ConstLabels: label,
	}, func() float64 { return float64(q.Used()) / float64(q.capacity) })
	m.Collector = prometheus.CollectorFunc(func(to chan<- prometheus.Metric) {
		for _, metric := range []prometheus.Metric{m.waited, m.refused, waiting, used} {
			to <- metric
		}
	})
	return m
}
