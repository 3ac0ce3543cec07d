package dev

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownProgram returns a path under which the guard gets another process name than holdfast, so that
// it can clean up after `killall -9 holdfast`.
func ownProgram() (string, error) { return "/proc/self/exe", nil }

// adoptOrphans makes this process the parent of each descendant whose parent exits, even of a daemon.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// prepareCommand ties the command's life to the calling thread, and undoes clock.Slacken for it.
func prepareCommand(attributes *syscall.SysProcAttr) {
	const defaultSlackNs = 50_000
	attributes.Pdeathsig = syscall.SIGKILL
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, defaultSlackNs, 0, 0, 0)
}

// children returns the pids of this process's children. /proc/PID/task/TID/children would be
// shorter, but is optional and may skip entries.
func children() (pids []int) {
	self := strconv.Itoa(os.Getpid())
	if link, _ := os.Readlink("/proc/self"); link != self {
		return nil // /proc belongs to another pid namespace
	}
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat") // "PID (NAME) STATE PARENT ...", or empty
		if fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])); len(fields) > 1 && fields[1] == self {
			pids = append(pids, pid)
		}
	}
	return pids
}
