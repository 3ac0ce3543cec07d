// Package load detects a shortage of CPU time, by two measures. Watch follows this process's own usage,
// which falls if proxies send reads to other members. A Meter follows the usage of its CPUs by any
// process: a node that shares them with proxies and hubs runs short long before its own usage is high.
package load

// detector turns samples of CPU utilization into a state, with hysteresis. It becomes busy after
// busySamples consecutive samples of at least busyFrom, and stays so until spareSamples consecutive
// samples are below spareBelow.
type detector struct {
	busyFrom, spareBelow      float64
	busySamples, spareSamples int

	busy    bool
	samples int // consecutive samples that indicate the other state
}

// sample records the utilization since the last sample and reports whether the state changed.
func (d *detector) sample(used float64) (changed bool) {
	other, needed := used >= d.busyFrom, d.busySamples
	if d.busy {
		other, needed = used < d.spareBelow, d.spareSamples
	}
	if !other {
		d.samples = 0
	} else if d.samples++; d.samples == needed {
		d.busy, d.samples = !d.busy, 0
		return true
	}
	return false
}
