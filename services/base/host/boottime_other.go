//go:build !linux

package host

import (
	"time"

	"golang.org/x/sys/unix"
)

// boottime reads CLOCK_MONOTONIC, which on macOS keeps running during sleep. Such systems are
// supported for development; Holdfast's guarantees apply only to Linux.
func boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic("host: cannot read CLOCK_MONOTONIC: " + err.Error())
	}
	return time.Duration(ts.Nano())
}
