package world

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// Program is the main function of a simulated process. ctx ends at SIGTERM. It returns the exit code.
type Program func(ctx context.Context, call Call) int

// Call is what a program gets from its parent.
type Call struct {
	Args, Env      []string
	Stdout, Stderr io.Writer
	// Hangups receives a value for each SIGHUP.
	Hangups <-chan struct{}
}

// World is a set of machines and their network.
type World struct {
	programs func(path string) Program
	// scratch is a directory for the world's own files.
	scratch string
	// byLabels maps the profiler labels that goroutines inherit to their *Process.
	byLabels sync.Map
	// orphan is the host of the goroutines that belong to no process, such as those of timers.
	orphan *host.Host
	born   time.Time

	mu                   sync.Mutex // also guards the state of all machines, processes and connections
	machines             map[string]*Machine
	listeners            map[netip.AddrPort]*listener
	forwards             map[uint16]forward
	lastPort             uint16
	lastPID, connections int
	dns                  dns
}

var current atomic.Pointer[World]

// Current returns the world of this test process, or nil if it uses the real machine.
func Current() *World { return current.Load() }

// Enter creates a world and makes the calling goroutine, which must be in a synctest bubble, the test's
// process. A program can enter only one world, and cannot leave it. programs returns the program at a
// path, or nil if it cannot run in the world. scratch is a directory on the file system of the data directories.
func Enter(programs func(path string) Program, scratch string) *World {
	w := &World{
		programs: programs, scratch: scratch, born: time.Now(), machines: map[string]*Machine{},
		listeners: map[netip.AddrPort]*listener{}, forwards: map[uint16]forward{}, dns: dns{records: map[string]netip.Addr{}},
	}
	if !current.CompareAndSwap(nil, w) {
		panic("world: this program has already entered a world")
	}
	w.orphan = w.newProcess("").host
	w.orphan.Dial = refuseOrphan
	w.newProcess("").adopt(context.Background())
	host.Replace(w.host)
	return w
}

// labels returns the identity of the calling goroutine's profiler labels. The runtime keeps this
// function available to other packages.
//
//go:linkname labels runtime/pprof.runtime_getProfLabel
func labels() unsafe.Pointer

func (w *World) host() *host.Host {
	if p, ok := w.byLabels.Load(labels()); ok {
		return p.(*Process).host
	}
	return w.orphan
}

// adopt makes the calling goroutine, and those that it starts, part of the process. The labels also
// appear in profiles and goroutine dumps.
func (p *Process) adopt(ctx context.Context) {
	pprof.SetGoroutineLabels(pprof.WithLabels(ctx, pprof.Labels("process", fmt.Sprint(p.machine.name, "/", p.pid))))
	p.world.byLabels.Store(labels(), p)
}

func (w *World) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}
