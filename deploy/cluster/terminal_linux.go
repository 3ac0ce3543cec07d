package main

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// takeTerminal makes this process the terminal's only foreground process and returns a function
// that restores the previous foreground group. Otherwise Ctrl-C would also reach a parent make,
// which would report a clean shutdown as a failure.
func takeTerminal() (restore func()) {
	tty := int(os.Stdin.Fd())
	before, err := unix.IoctlGetInt(tty, unix.TIOCGPGRP)
	own := os.Getpid()
	if err != nil || before != syscall.Getpgrp() || before == own {
		return func() {} // no terminal, in the background, or already the group leader
	}
	// A background process that changes the foreground group is stopped unless it ignores SIGTTOU.
	signal.Ignore(syscall.SIGTTOU)
	if syscall.Setpgid(0, 0) != nil {
		return func() {}
	}
	if unix.IoctlSetPointerInt(tty, unix.TIOCSPGRP, own) != nil {
		_ = syscall.Setpgid(0, before)
		return func() {}
	}
	return func() { _ = unix.IoctlSetPointerInt(tty, unix.TIOCSPGRP, before) }
}
