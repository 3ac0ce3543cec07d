//go:build !linux

package dev

import (
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

func restoreThread() {}

// awaitExit returns when a process has exited, even if its parent has not yet waited for it.
func awaitExit(pid int) {
	queue, err := unix.Kqueue()
	if err != nil {
		return
	}
	defer func() { _ = unix.Close(queue) }()
	exit := []unix.Kevent_t{{Fflags: unix.NOTE_EXIT}}
	unix.SetKevent(&exit[0], pid, unix.EVFILT_PROC, unix.EV_ADD)
	for {
		if _, err := unix.Kevent(queue, exit, make([]unix.Kevent_t, 1), nil); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// controlAddress returns the control socket of the cluster that has a client port. It must not depend on
// TMPDIR, which the command may change.
func controlAddress(port string) string {
	return fmt.Sprintf("/tmp/%s%d-%s.sock", dirPrefix, os.Geteuid(), port)
}

// mayControl leaves the decision to the permissions of the socket's file.
func mayControl(net.Conn) bool { return true }
