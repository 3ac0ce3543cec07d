package clock

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// slackDefault is the kernel's timer slack (PR_SET_TIMERSLACK(2const)), and slack what Slacken makes of it. Twice as much gains little more.
const (
	slackDefault = 50 * time.Microsecond
	slack        = 500 * time.Microsecond
)

// Slacken lets the kernel wake the threads of this process up to half a millisecond after their time. Call it once, from main.
//
// It is for the monitor thread of Go's runtime, which sleeps for 20 µs at a time whenever a process that was idle has work: between
// services that answer each other that is always, and on shared processors it takes a fifth of them. The price: timers fire later by
// that time, and where all processors of a process are in system calls that block, its other goroutines wait for up to twice that.
//
// It does nothing where somebody has chosen another slack (TimerSlackNSec of systemd), where the system refuses, and in a program that is
// linked with cgo, whose threads Go cannot reach.
func Slacken() {
	if now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || time.Duration(now) != slackDefault {
		return
	}
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0) // all is right without it
}
