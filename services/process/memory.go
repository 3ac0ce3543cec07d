package process

import (
	"math"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/fair"
)

// memoryLimit returns the limit in bytes from which a program takes its budget. That is GOMEMLIMIT in its own
// environment, because embedded and simulated programs share a runtime. Without one it is the runtime's limit.
func memoryLimit(env []string) int64 {
	var text string
	for _, variable := range env { // the last one counts
		if value, ok := strings.CutPrefix(variable, "GOMEMLIMIT="); ok {
			text = value
		}
	}
	if text == "off" {
		return math.MaxInt64
	}
	digits := strings.TrimRight(text, "KMGTiB")
	unitBits := map[string]int{"KiB": 10, "MiB": 20, "GiB": 30, "TiB": 40}[text[len(digits):]]
	if number, err := strconv.ParseInt(digits, 10, 64); err == nil { // the runtime has refused a malformed value
		return number << unitBits
	}
	return debug.SetMemoryLimit(-1)
}

// memoryMetrics reports the size of a budget and who holds it.
func memoryMetrics(budget *fair.Budget) prometheus.Collector {
	size := prometheus.NewDesc("holdfast_memory_budget_bytes", "Memory that the process allows for everything that grows with its load.", nil, nil)
	held := prometheus.NewDesc("holdfast_memory_held_bytes", "Part of the memory budget that a queue or buffer holds.", []string{"holder"}, nil)
	return prometheus.CollectorFunc(func(to chan<- prometheus.Metric) {
		to <- prometheus.MustNewConstMetric(size, prometheus.GaugeValue, float64(budget.Size()))
		for holder, bytes := range budget.Held() {
			to <- prometheus.MustNewConstMetric(held, prometheus.GaugeValue, float64(bytes), holder)
		}
	})
}
