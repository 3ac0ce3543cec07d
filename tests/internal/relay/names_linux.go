package relay

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// names identifies the child process at the other end of a connection, by finding its socket in /proc.
// That must be cheap: on a busy machine connections would time out, and their retries would add to the load.
type names struct {
	mu sync.Mutex
	// callers are the PIDs that have dialled this network, the latest first. They are searched before all others.
	callers []int
}

func newNames() *names { return &names{} }

// Identifies reports whether connections can be attributed to processes on this platform.
func Identifies() bool { return true }

// of returns the name of the process at the remote end, or "".
func (s *names) of(remote net.Addr) string {
	c, _ := remote.(caller)
	from, _ := c.Addr.(*net.TCPAddr)
	to, _ := c.relay.(*net.TCPAddr)
	if from == nil || to == nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	inode := socketInode(from, to)
	if inode == 0 {
		return ""
	}
	for pid := range s.candidates {
		if hasOpen(pid, fmt.Sprintf("socket:[%d]", inode)) {
			s.callers = slices.Insert(slices.DeleteFunc(s.callers, func(other int) bool { return other == pid }), 0, pid)
			return childName(pid)
		}
	}
	return ""
}

// candidates yields the earlier callers, and then the other children from the highest PID down. It includes
// those without a name, because each of their connections would otherwise cause a search of all processes.
func (s *names) candidates(yield func(pid int) bool) {
	for _, pid := range s.callers {
		if !yield(pid) {
			return
		}
	}
	for _, entry := range slices.Backward(list("/proc")) {
		pid, err := strconv.Atoi(entry)
		if err == nil && !slices.Contains(s.callers, pid) && isChild(pid) && !yield(pid) {
			return
		}
	}
}

func isChild(pid int) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	// The format is "pid (program) state parent ...", and program may contain spaces.
	_, after, ok := strings.Cut(string(status), ") ")
	fields := strings.Fields(after)
	return ok && len(fields) >= 2 && fields[1] == strconv.Itoa(os.Getpid())
}

// childName returns the --name of a child process, or "".
func childName(pid int) string {
	if !isChild(pid) {
		return ""
	}
	arguments, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return ""
	}
	parts := bytes.Split(arguments, []byte{0})
	for i, part := range parts[:len(parts)-1] {
		if string(part) == "--name" {
			return string(parts[i+1])
		}
	}
	return ""
}

// hasOpen reports whether a process has the file or socket with this name in /proc open.
func hasOpen(pid int, name string) bool {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	for _, fd := range slices.Backward(list(dir)) {
		if target, _ := os.Readlink(dir + fd); target == name {
			return true
		}
	}
	return false
}

// list returns the names in a directory, in the kernel's order. A process that has exited has none.
func list(path string) []string {
	dir, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer dir.Close()
	entries, _ := dir.Readdirnames(0)
	return entries
}
