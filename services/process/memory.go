package process

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/memory"
)

// memoryMetrics reports the size of a budget and who holds it.
func memoryMetrics(budget *memory.Budget) prometheus.Collector {
	size := prometheus.NewDesc("holdfast_memory_budget_bytes", "Memory that the process allows for everything that grows with its load.", nil, nil)
	held := prometheus.NewDesc("holdfast_memory_held_bytes", "Part of the memory budget that a queue or buffer holds.", []string{"holder"}, nil)
	return prometheus.CollectorFunc(func(to chan<- prometheus.Metric) {
		to <- prometheus.MustNewConstMetric(size, prometheus.GaugeValue, float64(budget.Size()))
		for holder, bytes := range budget.Held() {
			to <- prometheus.MustNewConstMetric(held, prometheus.GaugeValue, float64(bytes), holder)
		}
	})
}
