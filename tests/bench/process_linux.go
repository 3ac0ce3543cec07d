package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// execOnCommand runs this program as a launcher: `bench exec-on CPU PROGRAM ARG...` pins itself to
// CPU and executes PROGRAM under the same PID.
const execOnCommand = "exec-on"

// pinnedVariable is the environment variable that marks a process re-executed by pinSelf.
const pinnedVariable = "HOLDFAST_BENCH_PINNED"

// execOn implements execOnCommand. It returns only on error.
func execOn(args []string) error {
	if len(args) < 2 {
		return errors.New("exec-on requires a CPU number and a program")
	}
	cpu, err := strconv.Atoi(args[0])
	if err != nil {
		return fmt.Errorf("invalid CPU number: %w", err)
	}
	path, err := exec.LookPath(args[1])
	if err != nil {
		return err
	}
	return become(cpu, path, args[1:], os.Environ())
}

// become pins this thread and executes a program. All threads of the new program inherit the CPU
// affinity, which would not be the case if a running Go process pinned itself.
func become(cpu int, path string, argv, env []string) error {
	runtime.LockOSThread()
	var set unix.CPUSet
	set.Set(cpu)
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		return fmt.Errorf("processor %d: %w", cpu, err)
	}
	return fmt.Errorf("%s: %w", path, syscall.Exec(path, argv, env))
}

// pinSelf re-executes this program pinned to the CPU, unless it is already pinned.
func pinSelf(cpu int) error {
	if os.Getenv(pinnedVariable) != "" {
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return become(cpu, self, os.Args, append(os.Environ(), pinnedVariable+"=1"))
}

// pinned wraps a command line so that the program runs on the given CPU.
func pinned(cpu int, path string, args []string) (string, []string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", nil, err
	}
	return self, append([]string{execOnCommand, strconv.Itoa(cpu), path}, args...), nil
}

// lowestPriority re-executes this program with the idle scheduling policy, which all its threads then inherit,
// unless it already has that policy.
func lowestPriority() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if now, err := unix.SchedGetAttr(0, 0); err != nil || now.Policy == unix.SCHED_IDLE {
		return err
	}
	self, err := os.Executable()
	if err == nil {
		err = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0)
	}
	if err != nil {
		return err
	}
	return syscall.Exec(self, os.Args, os.Environ())
}

// serverEnvironment returns overrides for variables that servers must not inherit.
func serverEnvironment() []string { return []string{pinnedVariable + "="} }

// usage is the resource usage of a process.
type usage struct {
	cpuSeconds     float64
	peakBytes      int64 // peak resident memory
	residentBytes  int64 // current resident memory
	anonymousBytes int64 // the part of it that maps no file, which the kernel cannot reclaim
	writtenBytes   int64 // to disk
}

// clockTicks is the number of /proc ticks per second, which is 100 on every Linux that Go supports.
const clockTicks = 100

// usageOf returns a process's user plus kernel time, its resident memory and its writes to disk.
func usageOf(pid int) (usage, error) {
	var u usage
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return u, err
	}
	// The program name is in parentheses and may contain any character, so count fields from the
	// last closing parenthesis. The first one after it is field 3, the state.
	_, after, ok := strings.Cut(string(stat[strings.LastIndexByte(string(stat), ')')+1:]), " ")
	fields := strings.Fields(after)
	const utime, stime = 14 - 3, 15 - 3
	if !ok || len(fields) <= stime {
		return u, fmt.Errorf("/proc/%d/stat has no times", pid)
	}
	for _, field := range []string{fields[utime], fields[stime]} {
		ticks, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return u, fmt.Errorf("/proc/%d/stat: %w", pid, err)
		}
		u.cpuSeconds += float64(ticks) / clockTicks
	}
	err = errors.Join(u.readMemory(pid), u.readWritten(pid))
	return u, err
}

func (u *usage) readWritten(pid int) error {
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return err
	}
	_, rest, _ := strings.Cut(string(counters), "\nwrite_bytes:")
	if _, err := fmt.Sscan(rest, &u.writtenBytes); err != nil {
		return fmt.Errorf("/proc/%d/io has no write_bytes: %w", pid, err)
	}
	return nil
}

func (u *usage) readMemory(pid int) error {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return err
	}
	for name, to := range map[string]*int64{"VmHWM": &u.peakBytes, "VmRSS": &u.residentBytes, "RssAnon": &u.anonymousBytes} {
		_, rest, _ := strings.Cut(string(status), "\n"+name+":")
		if _, err := fmt.Sscan(rest, to); err != nil {
			return fmt.Errorf("/proc/%d/status has no %s: %w", pid, name, err)
		}
		*to <<= 10
	}
	return nil
}

// forgetPeak resets a process's peak resident memory to its current value.
func forgetPeak(pid int) error {
	const peak = "5"
	return os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte(peak), 0o600)
}

// isTmpfs reports whether dir is on a tmpfs.
func isTmpfs(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && fs.Type == unix.TMPFS_MAGIC
}

// freeBytes returns the free space of the file system that contains path.
func freeBytes(path string) (float64, error) {
	var fs unix.Statfs_t
	err := unix.Statfs(path, &fs)
	return float64(fs.Bavail) * float64(fs.Bsize), err
}

// busySeconds returns a CPU's total busy time since boot.
func busySeconds(cpu int) (float64, error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(stat)) {
		fields := strings.Fields(line)
		// The fields are name, user, nice, system, idle, iowait, irq, softirq and steal. Later
		// fields are included in user and nice.
		const idle, iowait, last = 4, 5, 8
		if len(fields) <= last || fields[0] != fmt.Sprintf("cpu%d", cpu) {
			continue
		}
		busy := 0.0
		for i, field := range fields[1 : last+1] {
			if i+1 == idle || i+1 == iowait {
				continue
			}
			ticks, err := strconv.ParseInt(field, 10, 64)
			if err != nil {
				return 0, fmt.Errorf("/proc/stat: %w", err)
			}
			busy += float64(ticks) / clockTicks
		}
		return busy, nil
	}
	return 0, fmt.Errorf("/proc/stat has no processor %d", cpu)
}
