package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// ErrUnknown is returned for an unknown process name.
var ErrUnknown = errors.New("no such process")

// ErrStopped is returned by attempts to start a process after Stop has been called.
var ErrStopped = errors.New("the cluster is stopping")

// Options configures a Runner. The zero value discards all output.
type Options struct {
	// Output receives the lines of the processes and of the Runner, with one Write per line and no
	// concurrent calls. If nil, output is discarded.
	Output io.Writer
	// Grace is how long each tier has to exit after SIGTERM before it gets SIGKILL. 0 means 5s.
	Grace time.Duration
	// Hint, if set, is appended to the report of an unexpected exit. It is a format string with one
	// %s for the process name.
	Hint string
	// Launcher starts the programs. If nil, it is System.
	Launcher Launcher
}

// Runner runs the processes of one Layout. It is safe for concurrent use.
type Runner struct {
	layout  Layout
	options Options
	out     *output

	life   context.Context // canceling it kills the processes
	cancel context.CancelFunc

	mu       sync.Mutex
	tiers    [][]Process // the layout's processes and those added by Add
	procs    map[string]*proc
	stopping bool
	stopped  chan struct{}
}

// proc is the state of a process across restarts.
type proc struct {
	Process
	starting sync.Mutex // serializes StartAgain
	run      *run       // latest run; nil before the first start
}

// Status is the current state of a process.
type Status struct {
	Name    string
	PID     int // of the latest run; 0 before the first start
	Running bool
	Metrics string
}

// New returns a Runner for layout. It starts nothing until Start is called.
func New(layout Layout, options Options) *Runner {
	options.Output = cmp.Or(options.Output, io.Discard)
	options.Launcher = cmp.Or[Launcher](options.Launcher, System{})
	options.Grace = cmp.Or(options.Grace, 5*time.Second)
	life, cancel := context.WithCancel(context.Background())
	r := &Runner{
		layout: layout, options: options, out: &output{w: options.Output},
		life: life, cancel: cancel,
		procs: make(map[string]*proc), stopped: make(chan struct{}),
	}
	for _, tier := range layout.Tiers {
		r.tiers = append(r.tiers, slices.Clone(tier))
		for _, p := range tier {
			r.procs[p.Name] = &proc{Process: p}
		}
	}
	return r
}

// Start starts all tiers and waits until every process is ready. If a process fails to start,
// exits, or is not ready before ctx is done, Start stops all processes and returns an error that
// names it. Start must be called exactly once.
func (r *Runner) Start(ctx context.Context) error {
	for _, tier := range r.layout.Tiers {
		if err := r.startTier(ctx, tier); err != nil {
			return errors.Join(err, r.Stop(context.WithoutCancel(ctx)))
		}
	}
	return nil
}

func (r *Runner) startTier(ctx context.Context, tier []Process) error {
	for _, p := range tier {
		if _, err := r.startOne(p.Name); err != nil {
			return err
		}
	}
	for _, p := range tier {
		if err := r.waitReady(ctx, p.Name); err != nil {
			return err
		}
	}
	return nil
}

// startOne starts a new run of the named process.
func (r *Runner) startOne(name string) (*run, error) {
	p := r.find(name)
	r.mu.Lock()
	if r.stopping {
		r.mu.Unlock()
		return nil, ErrStopped
	}
	life, err := begin(r.life, r.options.Launcher, p.Process, r.out, func(l *run) { r.ended(p, l) })
	if err != nil {
		r.mu.Unlock()
		return nil, err
	}
	p.run = life
	r.mu.Unlock()
	r.out.printf("%s pid %d metrics %s", name, life.pid, p.Metrics)
	return life, nil
}

// ended reports the exit of a process, unless the Runner is stopping.
func (r *Runner) ended(p *proc, l *run) {
	r.mu.Lock()
	expected := r.stopping
	r.mu.Unlock()
	if expected {
		return
	}
	hint := r.options.Hint
	if hint != "" {
		hint = "; " + fmt.Sprintf(hint, p.Name)
	}
	r.out.printf("%s pid %d exited: %s%s", p.Name, l.pid, l.how(), hint)
}

// StartAgain restarts an exited process with the same arguments and data, and returns its new pid
// once it is ready. If it is not ready before ctx is done, StartAgain returns an error and leaves
// it running.
func (r *Runner) StartAgain(ctx context.Context, name string) (int, error) {
	p := r.find(name)
	if p == nil {
		return 0, fmt.Errorf("%w: %q", ErrUnknown, name)
	}
	p.starting.Lock()
	defer p.starting.Unlock()
	if life, _ := r.latest(name); life.running() {
		return 0, fmt.Errorf("%s is already running, pid %d", name, life.pid)
	}
	life, err := r.startOne(name)
	if err != nil {
		return 0, err
	}
	return life.pid, r.waitReady(ctx, name)
}

// Kill sends signal to the named process. For SIGKILL it waits for the process to exit, so that
// StartAgain can follow; for other signals it returns immediately. The resulting exit is reported
// like any unexpected exit.
func (r *Runner) Kill(ctx context.Context, name string, signal os.Signal) error {
	life, err := r.latest(name)
	if err != nil {
		return err
	}
	if !life.running() {
		return fmt.Errorf("%s is not running", name)
	}
	if err := life.signal(signal); err != nil {
		return fmt.Errorf("signal %s: %w", name, err)
	}
	if signal != syscall.SIGKILL {
		return nil
	}
	return r.Wait(ctx, name)
}

// Wait blocks until the latest run of the named process has exited. It returns immediately if the
// process has never run, and returns an error if ctx is done first.
func (r *Runner) Wait(ctx context.Context, name string) error {
	life, err := r.latest(name)
	if life == nil {
		return err
	}
	select {
	case <-life.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s has not exited: %w", name, context.Cause(ctx))
	}
}

// Processes returns the status of each process, in layout order.
func (r *Runner) Processes() []Status {
	var out []Status
	for _, tier := range r.all() {
		for _, p := range tier {
			s := Status{Name: p.Name, Metrics: p.Metrics}
			if life, _ := r.latest(p.Name); life != nil {
				s.PID, s.Running = life.pid, life.running()
			}
			out = append(out, s)
		}
	}
	return out
}

// Stop stops all processes, last tier first. It sends SIGTERM, and then SIGKILL once Options.Grace
// elapses or ctx is done. If ctx is already done, it sends only SIGKILL. It waits for all processes to exit and
// returns an error that names those it had to kill. Later calls wait for the first to finish and return nil.
func (r *Runner) Stop(ctx context.Context) error {
	r.mu.Lock()
	first := !r.stopping
	r.stopping = true
	r.mu.Unlock()
	if !first {
		<-r.stopped
		return nil
	}
	var errs []error
	for _, tier := range slices.Backward(r.all()) {
		errs = append(errs, r.stopTier(ctx, tier))
	}
	r.cancel()
	close(r.stopped)
	return errors.Join(errs...)
}

func (r *Runner) stopTier(ctx context.Context, tier []Process) error {
	ctx, cancel := context.WithTimeout(ctx, r.options.Grace)
	defer cancel()
	lives := make([]*run, len(tier))
	var wg sync.WaitGroup
	for i, p := range tier {
		life, _ := r.latest(p.Name)
		if life == nil {
			continue
		}
		if life.running() {
			lives[i] = life
		}
		wg.Go(func() { life.end(ctx) }) // also waits for a pending exit report
	}
	wg.Wait()
	var errs []error
	for i, life := range lives {
		if life != nil && killed(life.err) {
			errs = append(errs, fmt.Errorf("%s did not exit within %s and was killed", tier[i].Name, r.options.Grace))
		}
	}
	return errors.Join(errs...)
}

// Say writes a line to the shared output.
func (r *Runner) Say(line string) { r.out.printf("%s", line) }

// latest returns the latest run of the named process, which is nil before its first start, or ErrUnknown.
func (r *Runner) latest(name string) (*run, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.procs[name]; p != nil {
		return p.run, nil
	}
	return nil, fmt.Errorf("%w: %q", ErrUnknown, name)
}
