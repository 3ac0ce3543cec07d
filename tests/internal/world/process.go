package world

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Process is one run of a program. It implements runner.Child.
type Process struct {
	world   *World
	machine *Machine
	pid     int
	host    *host.Host
	files   *files
	cancel  context.CancelFunc
	hangups chan struct{}

	// thawed is set while the process is frozen, and is closed when it continues.
	thawed atomic.Pointer[chan struct{}]
	// dead is set once the process has exited or was killed. Goroutines that still run then have no effect.
	dead atomic.Bool
	done chan struct{} // closed when err is set
	err  error

	sockets map[io.Closer]bool
}

func (w *World) newProcess(machine string) *Process {
	p := &Process{world: w, machine: w.Machine(machine), hangups: make(chan struct{}, 1), done: make(chan struct{}), sockets: map[io.Closer]bool{}}
	w.locked(func() { w.lastPID++; p.pid = firstPID + w.lastPID })
	p.host = &host.Host{
		Dial: p.dial, Listen: p.listen, Resolver: resolver{w}, Name: func() (string, error) { return p.machine.DNSName(), nil },
		Now:     func() time.Time { p.awake(); return p.machine.now() },
		Uptime:  func() time.Duration { p.awake(); return time.Hour + time.Since(w.born) },
		Sync:    p.sync,
		Statfs:  p.machine.statfs,
		CPUTime: func() time.Duration { return 0 }, // computing takes no simulated time
		ProcDir: os.DevNull,
		// All processes share one heap, so the others would take the memory back at once.
		FreeMemory: func() {},
		TickOffset: p.machine.tickOffset,
	}
	return p
}

// firstPID is above the highest PID of Linux, so that a stray signal reaches no real process.
const firstPID = 1 << 22

// Runs reports whether the program at a path can run in the world.
func (w *World) Runs(path string) bool { return w.programs(path) != nil }

// Launch implements runner.Launcher. It uses the path, arguments, environment and output streams of
// cmd, and ignores its context. The value of the first argument pair --name NAME selects the machine.
func (w *World) Launch(cmd *exec.Cmd) (runner.Child, error) {
	program, args, machine := w.programs(cmd.Path), cmd.Args[1:], ""
	if program == nil {
		return nil, fmt.Errorf("%s cannot run in simulated time", cmd.Path)
	}
	if at := slices.Index(args, "--name"); at >= 0 && at+1 < len(args) {
		machine = args[at+1]
	}
	p := w.newProcess(machine)
	var err error
	if p.files, args, err = newFiles(w.scratch, args); err != nil {
		return nil, err
	}
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(context.Background())
	call := Call{Args: args, Env: cmd.Env, Stdout: output{p, cmd.Stdout}, Stderr: output{p, cmd.Stderr}, Hangups: p.hangups}
	go func() {
		p.adopt(ctx)
		time.Sleep(startTime)
		code := program(ctx, call)
		p.awake()
		if !p.dead.Swap(true) {
			p.exit(syscall.WaitStatus(code<<8), nil)
		}
		p.files.release()
	}()
	return p, nil
}

// startTime is how long a program takes to reach its main function.
const startTime = 10 * time.Millisecond

// PID implements runner.Child.
func (p *Process) PID() int { return p.pid }

// Wait implements runner.Child.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// Signal implements runner.Child for SIGTERM, SIGINT, SIGHUP, SIGSTOP, SIGCONT and SIGKILL.
func (p *Process) Signal(signal os.Signal) error {
	if p.dead.Load() {
		return os.ErrProcessDone
	}
	switch signal {
	case syscall.SIGTERM, syscall.SIGINT:
		go func() { p.awake(); p.cancel() }()
	case syscall.SIGHUP:
		select {
		case p.hangups <- struct{}{}:
		default:
		}
	case syscall.SIGSTOP:
		p.freeze()
	case syscall.SIGCONT:
		p.thaw()
	case syscall.SIGKILL:
		p.kill()
	default:
		return fmt.Errorf("the signal %v is not simulated", signal)
	}
	return nil
}

// freeze stops each goroutine of the process at its next use of the host.
func (p *Process) freeze() { p.thawed.CompareAndSwap(nil, new(make(chan struct{}))) }

func (p *Process) thaw() {
	if thawed := p.thawed.Swap(nil); thawed != nil {
		close(*thawed)
	}
}

// awake waits while the process is frozen.
func (p *Process) awake() {
	for thawed := p.thawed.Load(); thawed != nil; thawed = p.thawed.Load() {
		<-*thawed
	}
}

// kill makes the process appear dead to other processes at once. Go cannot end goroutines, so the program
// then shuts down in the ordinary way, without a network and on files that are no longer the machine's.
func (p *Process) kill() {
	if p.dead.Swap(true) {
		return
	}
	p.freeze()
	time.Sleep(time.Nanosecond) // returns when every goroutine is blocked, so none is writing a file
	p.exit(syscall.WaitStatus(syscall.SIGKILL), p.files.detach())
}

// exit closes the sockets of a dead process, as the kernel would, and reports its status.
func (p *Process) exit(status syscall.WaitStatus, err error) {
	var sockets []io.Closer
	p.world.locked(func() { sockets = slices.Collect(maps.Keys(p.sockets)) })
	p.cancel()
	p.thaw()
	for _, socket := range sockets {
		_ = socket.Close()
	}
	if err != nil {
		panic(fmt.Sprintf("world: cannot keep the files of the killed process %s: %v", p.machine.name, err))
	}
	if status != 0 {
		p.err = exitError{status}
	}
	close(p.done)
}

func (p *Process) sync(sync func() error) error {
	if !p.dead.Load() {
		time.Sleep(p.machine.syncTime())
	}
	const poll = 20 * time.Millisecond
	for p.machine.diskHangs.Load() && !p.dead.Load() {
		time.Sleep(poll)
	}
	p.awake()
	return sync()
}

// exitError is like exec.ExitError.
type exitError struct{ status syscall.WaitStatus }

func (e exitError) Sys() any { return e.status }

func (e exitError) ExitCode() int { return e.status.ExitStatus() }

func (e exitError) Error() string {
	if e.status.Signaled() {
		return "signal: " + e.status.Signal().String()
	}
	return fmt.Sprint("exit status ", e.ExitCode())
}

// output is a stream of a process. It discards what a dead one writes.
type output struct {
	process *Process
	to      io.Writer
}

// Write holds the world's lock, because both streams may share a writer.
func (o output) Write(data []byte) (_ int, err error) {
	if o.process.awake(); o.to != nil && !o.process.dead.Load() {
		text := strings.NewReplacer(o.process.files.spellings...).Replace(string(data))
		o.process.world.locked(func() { _, err = io.WriteString(o.to, text) })
	}
	return len(data), err
}

var errDead = errors.New("the process has exited")
