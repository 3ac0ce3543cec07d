package dev

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// restoreThread gives the calling thread the timer slack and the parent-death signal with which the
// process was started. clock.Slacken changes the first, and only the main thread has the second.
var restoreThread = func() func() { //nolint:gochecknoglobals // it must read them on the main thread, before main runs
	slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	var signal int32
	//nolint:gosec // prctl returns the signal through a pointer
	_, _, _ = unix.Syscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&signal)), 0)
	return func() {
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0)
		_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(signal), 0, 0, 0)
	}
}()

// awaitExit returns when a process has exited, even if its parent has not yet waited for it.
func awaitExit(pid int) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil { // the process is gone, or Linux is older than 5.3
		pollForExit(pid)
		return
	}
	defer func() { _ = unix.Close(fd) }()
	for {
		if _, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// pollForExit is awaitExit without a pidfd.
func pollForExit(pid int) {
	const interval = 20 * time.Millisecond
	// The main thread is also a zombie while other threads run, as during an exec.
	for zombies := 0; zombies < 2 && !errors.Is(syscall.Kill(pid, 0), syscall.ESRCH); time.Sleep(interval) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if bytes.Contains(status, []byte("\nState:\tZ")) && bytes.Contains(status, []byte("\nThreads:\t1\n")) {
			zombies++
		} else {
			zombies = 0
		}
	}
}

// controlAddress returns the control socket of the cluster that has a client port. An abstract socket has
// the same scope as the port, and leaves no file behind.
func controlAddress(port string) string { return "@" + dirPrefix + port }

// mayControl reports whether the caller is this user or root. An abstract socket has no permissions.
func mayControl(conn net.Conn) (allowed bool) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		caller, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		allowed = err == nil && (caller.Uid == 0 || int(caller.Uid) == os.Geteuid())
	})
	return allowed
}
