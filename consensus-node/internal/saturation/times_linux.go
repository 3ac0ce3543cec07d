package saturation

import (
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// OfAllowed gives the times of the processors on which this process may run, from /proc/stat; none where the system does not tell. What
// a hypervisor took counts as busy, and as idle the wait for a disk and the time of processes that are nice: they give way.
func OfAllowed() (sum Times) {
	var allowed unix.CPUSet
	if unix.SchedGetaffinity(unix.Getpid(), &allowed) != nil {
		return sum
	}
	proc, err := procfs.NewDefaultFS()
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
