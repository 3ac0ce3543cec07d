package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Part is a component of a process. Any of its functions may be nil. A part without Run does its
// work only when other parts call it.
type Part struct {
	// Name identifies the part in logs and errors.
	Name string
	// Start returns once the part is ready for the parts that depend on it. Its context is canceled
	// if the process shuts down during startup, and must not be retained.
	Start func(ctx context.Context) error
	// Run does the part's work. It returns nil when its context ends, or earlier if the work is
	// done. An error at any time stops the Group.
	Run func(ctx context.Context) error
	// Stop ends the work gracefully. It is called before Run's context is canceled, and must return
	// when its own context ends.
	Stop func(ctx context.Context) error
}

// runner tracks the state of a Part in a Group.
type runner struct {
	Part
	state  atomic.Int32
	cancel context.CancelFunc // cancels Run's context
	ended  chan struct{}      // closed when Run has returned
	err    error              // Run's error; valid once ended is closed
}

func newRunner(p Part) *runner { return &runner{Part: p, ended: make(chan struct{})} }

// become moves to the next state. It panics on a transition that is not in the package diagram.
func (r *runner) become(next State) {
	if now := State(r.state.Swap(int32(next))); !now.follows(next) {
		panic(fmt.Sprintf("lifecycle: %s went from %v to %v", r.Name, now, next))
	}
}

// start calls Start and then launches Run in a goroutine. It calls failed if Run returns an error
// other than the requested cancellation.
func (r *runner) start(ctx context.Context, failed func(error)) error {
	r.become(Starting)
	if r.Start != nil {
		if err := r.Start(ctx); err != nil {
			r.become(Failed)
			return fmt.Errorf("%s: %w", r.Name, err)
		}
	}
	r.become(Running)
	// Run outlives ctx. It is canceled by stop, after the parts that depend on it have stopped.
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	r.cancel = cancel
	go r.run(run, failed)
	return nil
}

func (r *runner) run(ctx context.Context, failed func(error)) {
	defer close(r.ended)
	if r.Run == nil {
		return
	}
	err := r.Run(ctx)
	if err == nil || (ctx.Err() != nil && errors.Is(err, context.Canceled)) {
		return // clean exit
	}
	r.err = fmt.Errorf("%s: %w", r.Name, err)
	failed(r.err)
}

// stop stops a running part, waiting until ctx ends at most. If Stop has used up that time, Run still
// gets stopAtLeast to return. It returns the joined errors of Run and Stop.
func (r *runner) stop(ctx context.Context) error {
	r.become(Stopping)
	var err error
	if r.Stop != nil {
		if err = r.Stop(ctx); err != nil {
			err = fmt.Errorf("stop %s: %w", r.Name, err)
		}
	}
	r.cancel()
	deadline, _ := ctx.Deadline()
	select {
	case <-r.ended:
		err = errors.Join(r.err, err)
	case <-time.After(max(time.Until(deadline), stopAtLeast)):
		err = errors.Join(fmt.Errorf("%s did not stop in time", r.Name), err)
	}
	if err != nil {
		r.become(Failed)
		return err
	}
	r.become(Stopped)
	return nil
}

// StartError returns the error of a startup step, or nil if ctx has ended, because the step then
// failed due to the shutdown.
func StartError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil //nolint:nilerr // shutdown during startup is not a failure
	}
	return err
}
