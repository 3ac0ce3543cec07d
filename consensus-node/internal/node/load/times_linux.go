package load

import (
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// OfAllowed returns the times of the CPUs in this process's affinity mask from /proc/stat, or zero
// if they are unavailable. Steal time counts as busy. I/O wait counts as idle, and so does nice
// time, because such processes yield.
func OfAllowed() (sum Times) {
	var allowed unix.CPUSet
	if unix.SchedGetaffinity(unix.Getpid(), &allowed) != nil {
		return sum
	}
	proc, err := procfs.NewFS(host.Current().ProcDir)
	if err != nil {
		return sum
	}
	stat, err := proc.Stat()
	if err != nil {
		return sum
	}
	for number, t := range stat.CPU {
		if allowed.IsSet(int(number)) {
			sum.BusyS += t.User + t.System + t.IRQ + t.SoftIRQ + t.Steal
			sum.IdleS += t.Idle + t.Iowait + t.Nice
		}
	}
	return sum
}
