package telemetry

import (
	"math"
	"os"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
)

// descriptorGauges returns etcd's metrics of file descriptors. A value that cannot be read is NaN.
func descriptorGauges() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "os_fd_used", Help: "The number of used file descriptors."}, descriptorsUsed),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "os_fd_limit", Help: "The file descriptor limit."}, descriptorLimit),
	}
}

func descriptorsUsed() float64 {
	dir, err := os.Open("/dev/fd")
	if err != nil {
		return math.NaN()
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return math.NaN()
	}
	return float64(len(names))
}

func descriptorLimit() float64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.NaN()
	}
	return float64(limit.Cur)
}
