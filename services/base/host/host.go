// Package host is the one place where Holdfast uses the machine that it runs on: the network, the
// resolver, the wall clock, the boot clock, disk syncs, free space, memory and CPU accounting. A test
// that runs whole clusters in one process replaces it, so that each simulated process has a host of its own.
//
// Timers and durations come from package time, which testing/synctest already simulates. Use
// [Now] wherever the date matters: for a time that is stored, sent, shown or used in an ID.
package host

import (
	"context"
	"net"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Host holds the operations of one machine. All of them are safe for concurrent use.
type Host struct {
	// Dial is like net.Dialer.DialContext.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Listen is like the method of config.
	Listen func(config *net.ListenConfig, ctx context.Context, network, address string) (net.Listener, error)
	// Resolver looks up names.
	Resolver Resolver
	// Name is like os.Hostname.
	Name func() (string, error)

	// Now reads the wall clock, which can be wrong and can be set.
	Now func() time.Time
	// Uptime reads a clock that never decreases and that includes time spent in suspend.
	Uptime func() time.Duration
	// TickOffset shifts the ticks of package clock, which count from the start of the program. Simulated processes
	// share that start.
	TickOffset time.Duration

	// Sync calls sync, which waits until data is on the disk, and returns its error.
	Sync func(sync func() error) error
	// Statfs is like the function of package unix.
	Statfs func(path string, stat *unix.Statfs_t) error
	// CPUTime returns the CPU time used by the process, divided by the number of CPUs that it may use.
	CPUTime func() time.Duration
	// FreeMemory is like debug.FreeOSMemory.
	FreeMemory func()
	// ProcDir is where Linux's proc file system is mounted. It need not exist.
	ProcDir string

	names names
}

// Resolver is the part of net.Resolver that Holdfast uses.
type Resolver interface {
	LookupAddr(ctx context.Context, address string) ([]string, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

var (
	machine = &Host{
		Dial: new(net.Dialer).DialContext, Listen: (*net.ListenConfig).Listen, Resolver: net.DefaultResolver, Name: os.Hostname,
		Now: time.Now, Uptime: boottime, Sync: func(sync func() error) error { return sync() },
		Statfs: unix.Statfs, CPUTime: cpuTime, FreeMemory: debug.FreeOSMemory, ProcDir: "/proc",
	}
	replacement atomic.Pointer[func() *Host]
)

// Current returns the caller's host, which is the real machine unless [Replace] has been called.
//
// A simulation identifies the process by the calling goroutine, and a timer's goroutine belongs to no
// process. Code that a timer may run, such as a gRPC dialer, must therefore get its host beforehand.
func Current() *Host {
	if current := replacement.Load(); current != nil {
		return (*current)()
	}
	return machine
}

// Replace makes Current return the result of current, for the rest of the program. It is for tests.
func Replace(current func() *Host) { replacement.Store(&current) }

// Now reads the wall clock of the caller's host.
func Now() time.Time { return Current().Now() }

func cpuTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano()+u.Stime.Nano()) / time.Duration(runtime.GOMAXPROCS(0))
}
