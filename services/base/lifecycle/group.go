package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// StopWithinDefault is a Group's default stop timeout. It is below the 10 seconds after which
// container runtimes kill a process.
const StopWithinDefault = 8 * time.Second

// stopAtLeast is the time each part gets to stop even if earlier parts used up the stop timeout, so
// that a hung server cannot prevent its storage from closing.
const stopAtLeast = 500 * time.Millisecond

// Group runs parts in order. Create one with NewGroup. It can be run only once.
type Group struct {
	logger     *slog.Logger
	stopWithin time.Duration
	runners    []*runner
	cancel     context.CancelFunc // set by Run, and called at the first failure

	mu    sync.Mutex
	first error // the first failure
}

// NewGroup returns a Group that starts parts in the given order, so each may depend on the earlier
// ones. stopWithin is the total stop timeout; 0 means StopWithinDefault. Each part gets at least
// half a second to stop.
func NewGroup(logger *slog.Logger, stopWithin time.Duration, parts ...Part) *Group {
	stopWithin = cmp.Or(stopWithin, StopWithinDefault)
	g := &Group{logger: logger, stopWithin: stopWithin}
	for _, p := range parts {
		g.runners = append(g.runners, newRunner(p))
	}
	return g
}

// Run starts the parts, waits until ctx ends or a part fails, and stops the started parts in
// reverse order. It returns the first failure joined with any errors from stopping, or nil. A part
// whose Run returns nil early does not stop the group.
func (g *Group) Run(ctx context.Context) error {
	starting, cancel := context.WithCancel(ctx)
	defer cancel()
	g.cancel = cancel // a failure also cancels the start of later parts
	started := g.start(starting)
	if started == len(g.runners) && starting.Err() == nil {
		<-starting.Done()
	}
	g.stop(context.WithoutCancel(ctx), g.runners[:started])
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.first
}

// stop stops the running parts in reverse order. ctx must only carry values: the cancellation that
// triggered the shutdown must not cut the stop timeout short.
func (g *Group) stop(ctx context.Context, running []*runner) {
	deadline := time.Now().Add(g.stopWithin)
	for _, r := range slices.Backward(running) {
		within, done := context.WithTimeout(ctx, max(time.Until(deadline), stopAtLeast))
		if err := r.stop(within); err != nil {
			g.fail(err)
		}
		done()
		g.logger.DebugContext(ctx, "component stopped", "part", r.Name)
	}
}

// start starts parts until one fails or ctx ends, and returns the number started.
func (g *Group) start(ctx context.Context) int {
	for i, r := range g.runners {
		if ctx.Err() != nil {
			return i
		}
		if err := r.start(ctx, g.fail); err != nil {
			// A start that was canceled by shutdown is not a failure.
			if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
				g.fail(err)
			}
			return i
		}
		g.logger.DebugContext(ctx, "component started", "part", r.Name)
	}
	return len(g.runners)
}

// fail records a failure. The first one stops the group; later ones are logged and joined to it.
func (g *Group) fail(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.first == nil:
		g.first = err
		g.cancel()
	case !errors.Is(err, g.first):
		g.logger.Error("failed while stopping", "error", err)
		g.first = errors.Join(g.first, err)
	}
}
