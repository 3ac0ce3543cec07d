package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

var (
	// ErrCompacted is returned, wrapped, if the source has compacted revisions that were not delivered.
	ErrCompacted = errors.New("the source has compacted revisions that were not copied yet")
	// ErrDiverged is returned, wrapped, if the source is another cluster, or was restored to an earlier
	// state.
	ErrDiverged = errors.New("the source is not the cluster or the generation that was copied")
	// ErrInterrupted is returned, wrapped, if Options.Verify is set and the watch breaks.
	ErrInterrupted = errors.New("the watch on the source was interrupted")
	// ErrStopped is returned by Sync after Run has returned.
	ErrStopped = errors.New("the follower has stopped")
)

// Options configures a Follower. The intervals are the minimum times between polls of a source without a
// changelog; a slow poll is followed by a longer pause. Zero values select the defaults.
type Options struct {
	// LeaseInterval defaults to 200 ms.
	LeaseInterval time.Duration
	// PasswordInterval, if set, is the time between snapshots of an etcd 3.4 that shows a new password in no other way.
	PasswordInterval time.Duration
	// Complete is a time before which the starting state has every change; see Record.Earliest. A consumer that
	// needs no times leaves it zero.
	Complete time.Time
	// Confirm, if set, is called before a broken watch resumes after a revision, unless Source.Continues
	// shows that the source still has the same history. Its error ends Run.
	Confirm func(ctx context.Context, revision int64) error
	// Verify, if set, limits the follower to one watch. It is called once that watch is open, and before any
	// record is delivered. A restore would end the watch, so every revision comes from the history that Verify saw.
	Verify func(ctx context.Context) error
}

// Follower delivers the changes of a source.
type Follower struct {
	source  *Source
	options Options
	deliver func(Record) error

	batches  chan []Record // revisions from the watch
	findings chan finding
	stopped  chan struct{}
	verified chan struct{} // closed once Options.Verify has succeeded
	// received is the last revision that the watch has assembled, and newest the highest that a poll
	// has seen.
	received atomic.Int64
	newest   await.Highest[int64]
	// leasePoll and authPoll admit one poll of each kind at a time.
	leasePoll, authPoll sync.Mutex
	// oldAuth is guarded by authPoll. authBehind is set from finding an auth change until it is delivered.
	oldAuth    oldAuthPoll
	authBehind atomic.Bool

	// polling is set if the source has no changelog, and lastUse maps a lease to the last revision that
	// attached a key to it. Only the goroutine that delivers uses them.
	polling bool
	lastUse map[int64]int64
	// complete is a time before which every change has been delivered, and caughtUp is set once a poll or
	// a read of the changelog has shown that. Only the goroutine that delivers uses them.
	complete time.Time
	caughtUp bool
	// watched is a time before which every revision of a polled source has been delivered. Only the goroutine that
	// delivers uses it.
	watched time.Time
	// generation is that of the starting state.
	generation *uint64
	// mu guards state. Only the goroutine that delivers writes it, and so reads it without the lock.
	mu    sync.Mutex
	state State
}

// finding is the result of a lease or auth poll. It is delivered after the source revision at
// which the poll saw it.
type finding struct {
	revision int64
	deliver  func() error
	done     chan struct{}
}

// batchesMax is how many watch responses wait for the consumer. The watch is not read beyond that.
const batchesMax = 4

// New returns a follower that continues after from. If from has no cluster ID, any is accepted.
func New(source *Source, from State, options Options) *Follower {
	f := &Follower{
		source: source, options: options, state: from.Clone(), lastUse: map[int64]int64{}, complete: options.Complete, generation: from.Generation,
		batches: make(chan []Record, batchesMax), findings: make(chan finding), stopped: make(chan struct{}),
		verified: make(chan struct{}),
	}
	f.received.Store(from.Revision)
	return f
}

// Run calls deliver for each record, one at a time, until ctx ends or an error occurs. It retries
// while the source is unavailable. It always returns an error: the context's, deliver's, ErrCompacted,
// ErrDiverged, ErrInterrupted, or one that retrying cannot fix, such as a wrong password. Call it once.
func (f *Follower) Run(ctx context.Context, deliver func(Record) error) error {
	defer close(f.stopped)
	f.deliver = deliver
	if _, err := f.head(ctx); err != nil {
		return err
	}
	w := &watcher{follower: f, revision: f.state.Revision, digest: f.state.Digest}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return w.run(ctx) })
	group.Go(func() error {
		if f.options.Verify != nil {
			select {
			case <-f.verified:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		m := &merger{Follower: f}
		if err := m.run(ctx); !errors.Is(err, errNoChangelog) {
			return err
		}
		return f.poll(ctx, m.ahead, m.waiting)
	})
	return group.Wait()
}

// poll follows a source without a changelog, starting with the revisions and poll results that the merger had
// received but not delivered.
func (f *Follower) poll(ctx context.Context, ahead []Record, waiting []finding) error {
	f.polling = true
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return f.dispatch(ctx, ahead, waiting) })
	group.Go(func() error {
		return repeat(ctx, cmp.Or(f.options.LeaseInterval, 200*time.Millisecond), func() error { return f.pollLeases(ctx) })
	})
	// In etcd, each poll of the auth status is a Raft entry.
	group.Go(func() error { return repeat(ctx, time.Second, func() error { return f.pollAuth(ctx, false) }) })
	if !f.options.Complete.IsZero() {
		group.Go(func() error { return f.probeWatch(ctx) })
	}
	return group.Wait()
}

// probeWatch keeps f.watched recent while the watch keeps up with the source. A poll of the leases shows that too,
// but can take seconds.
func (f *Follower) probeWatch(ctx context.Context) error {
	for {
		began := time.Now()
		revision, err := f.head(ctx)
		if err != nil {
			return err
		}
		if err := f.submit(ctx, revision, func() error { f.watched = began; return nil }); err != nil {
			return err
		}
		if err := clock.Pause(ctx, probeInterval); err != nil {
			return err
		}
	}
}

// Sync returns once every change that the source made before the call has been delivered: revisions,
// leases and auth. It returns the last revision delivered. It needs a concurrent Run, and must not be
// called from deliver.
func (f *Follower) Sync(ctx context.Context) (int64, error) {
	var polling bool
	if err := f.submit(ctx, 0, func() error { polling = f.polling; return nil }); err != nil || !polling {
		return f.Revision(), err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return f.pollAuth(ctx, true) })
	group.Go(func() error { return f.pollLeases(ctx) })
	err := group.Wait()
	return f.Revision(), err
}

// Revision returns the last revision delivered.
func (f *Follower) Revision() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state.Revision
}

// State returns the state after the last record that was delivered.
func (f *Follower) State() State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state.Clone()
}

// SourceRevision returns the highest revision that the source is known to have.
func (f *Follower) SourceRevision() int64 { return max(f.newest.Load(), f.received.Load()) }

func (f *Follower) auth() *Auth {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state.Auth
}

// repeat polls until an error occurs. It pauses for longer after a slow poll, such as a long list of
// leases, to limit the load on the source.
func repeat(ctx context.Context, interval time.Duration, poll func() error) error {
	const slowFactor, intervalsMax = 4, 10
	for {
		began := time.Now()
		if err := poll(); err != nil {
			return err
		}
		if err := clock.Pause(ctx, min(max(interval, slowFactor*time.Since(began)), intervalsMax*interval)); err != nil {
			return err
		}
	}
}

// head returns the source's revision, or ErrDiverged.
func (f *Follower) head(ctx context.Context) (int64, error) {
	seen := f.received.Load()
	header, err := f.source.Head(ctx)
	if err != nil {
		return 0, err
	}
	return header.GetRevision(), f.checkHead(header.GetClusterId(), header.GetRevision(), seen)
}

// checkHead checks the result of a linearizable read that began after revision seen was received.
func (f *Follower) checkHead(clusterID uint64, revision, seen int64) error {
	if err := f.checkCluster(clusterID); err != nil {
		return err
	}
	if revision < seen {
		return fmt.Errorf("%w: its revision went back from %d to %d", ErrDiverged, seen, revision)
	}
	f.newest.Raise(revision)
	return nil
}

func (f *Follower) checkCluster(id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state.ClusterID = cmp.Or(f.state.ClusterID, id); id != f.state.ClusterID {
		return fmt.Errorf("%w: its cluster ID changed from %x to %x", ErrDiverged, f.state.ClusterID, id)
	}
	return nil
}

// submit has the delivering goroutine call deliver once revision has been delivered, and waits for that.
func (f *Follower) submit(ctx context.Context, revision int64, deliver func() error) error {
	found := finding{revision: revision, deliver: deliver, done: make(chan struct{})}
	for findings := f.findings; ; {
		select {
		case findings <- found:
			findings = nil
		case <-found.done:
			return nil
		case <-f.stopped:
			return ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// dispatch merges the revisions and the findings of polls into one sequence of records.
func (f *Follower) dispatch(ctx context.Context, ahead []Record, waiting []finding) error {
	waiting, err := f.dispatchBatch(ctx, ahead, waiting)
	if err == nil {
		waiting, err = f.release(waiting)
	}
	for err == nil {
		select {
		case found := <-f.findings:
			waiting, err = f.release(append(waiting, found))
		case batch := <-f.batches:
			waiting, err = f.dispatchBatch(ctx, batch, waiting)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (f *Follower) dispatchBatch(ctx context.Context, batch []Record, waiting []finding) ([]finding, error) {
	leases, err := f.source.lookUpLeases(ctx, f.unknownLeases(batch))
	if err != nil {
		return nil, err
	}
	for _, revision := range batch {
		if err := f.grantUsed(revision, leases); err != nil {
			return nil, err
		}
		if err := f.emit(revision); err != nil {
			return nil, err
		}
		if waiting, err = f.release(waiting); err != nil {
			return nil, err
		}
	}
	return waiting, nil
}

// release delivers the poll results whose revision has been delivered, and returns the others.
func (f *Follower) release(waiting []finding) (_ []finding, err error) {
	waiting = slices.DeleteFunc(waiting, func(found finding) bool {
		if err != nil || found.revision > f.state.Revision {
			return false
		}
		if err = found.deliver(); err == nil {
			close(found.done)
		}
		return true
	})
	return waiting, err
}

// A change of a polled source counts as made when it was received if that was at most pollGapMax after a poll of the
// leases, and probeGapMax after a probe of the watch.
const (
	pollGapMax    = 3 * time.Second
	probeGapMax   = 400 * time.Millisecond
	probeInterval = 100 * time.Millisecond
)

// emit delivers a record whose time is when the follower learned of the change.
func (f *Follower) emit(r Record) error {
	if r.Time.IsZero() {
		r.Time = time.Now()
	}
	recent := r.Time.Sub(f.complete) <= pollGapMax && r.Time.Sub(f.watched) <= probeGapMax
	return f.emitTimed(r, r.Kind == KindProgress || f.polling && f.caughtUp && recent)
}

// emitTimed completes a record, delivers it and applies it to the state. prompt is set if its time is close to
// that of the change.
func (f *Follower) emitTimed(r Record, prompt bool) error {
	r.Revision = cmp.Or(r.Revision, f.state.Revision)
	if !prompt {
		r.Earliest = f.complete
	} else if (r.Kind == KindProgress || !f.polling) && r.Time.After(f.complete) {
		f.complete = r.Time
	}
	f.caughtUp = f.caughtUp || r.Kind == KindProgress
	if err := f.deliver(r); err != nil {
		return err
	}
	if r.Kind == KindRevoke {
		delete(f.lastUse, r.Lease.ID)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state.Apply(r)
	return nil
}
