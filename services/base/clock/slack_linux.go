package clock

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// slackDefault is the kernel's default timer slack (see PR_SET_TIMERSLACK(2const)), and slack is the value
// that Slacken sets. A value twice as high saves little more CPU time.
const (
	slackDefault = 50 * time.Microsecond
	slack        = 500 * time.Microsecond
)

// Slacken raises the timer slack of the process, so that the kernel may wake its threads up to 500
// µs late. Call it once, from main.
//
// This reduces the cost of the Go runtime's monitor thread, which polls every 20 µs whenever an idle process
// gets work. Services that exchange requests switch between idle and busy all the time, and on shared CPUs
// the polling takes a fifth of the CPU time. In exchange, timers fire up to the slack later, and if all Ps
// are in blocking system calls, other goroutines wait for up to twice the slack.
//
// Slacken does nothing if a non-default slack is already set (systemd's TimerSlackNSec), if the
// system call fails, or if the program uses cgo, whose threads Go cannot reach.
func Slacken() {
	if now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || time.Duration(now) != slackDefault {
		return
	}
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0) // best effort
}
