package migrate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// copier keeps the target up to date with the source for as long as it holds one claim (the exclusive right
// to change the target).
type copier struct {
	*migrator
	writer *writer
	// follower is nil while a snapshot is being copied.
	follower atomic.Pointer[follow.Follower]
	// own is the fence of the claim.
	own fence
	// verified is when the source was last known to have the copied history, or zero.
	verified time.Time
	// unreplaced is when the source last had no fence of another target, or zero.
	unreplaced time.Time
	// auth is the last auth state that was copied from a changelog, or nil.
	auth *follow.Auth
}

const (
	// passwordInterval is the time between a standby's snapshots of an etcd 3.4 that has users and serves no metrics.
	passwordInterval = time.Minute
	// maintenanceInterval is the time between checks for compactions and stale fences.
	maintenanceInterval = 2 * time.Second
	reportInterval      = 30 * time.Second
)

func (m *migrator) newCopier(c *claim) *copier {
	return &copier{migrator: m, writer: newWriter(c), own: fenceOf(c.last.GetState())}
}

// run copies until ctx ends or an error occurs, and always returns an error. snapshot may be nil; run
// removes its file.
func (c *copier) run(ctx context.Context, snapshot *follow.Snapshot) error {
	if c.lasting() && snapshot == nil { // an abandoned fence must not wait until the source is verified
		_ = c.onSource(ctx, c.checkFences) // maintain reports any error
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.writer.run(ctx) })
	group.Go(func() error {
		from, err := c.start(ctx, snapshot, false)
		for err == nil {
			switch from, err = c.follow(ctx, from); {
			case errors.Is(err, follow.ErrCompacted):
				c.log.Warn("continuing from a new snapshot", "reason", err)
				from, err = c.start(ctx, nil, true)
			case errors.Is(err, follow.ErrInterrupted):
				c.log.Warn("reconnecting to the source", "reason", err)
				err = cmp.Or(c.writer.flush(ctx), clock.Pause(ctx, pollInterval))
			}
		}
		return err
	})
	return group.Wait()
}

// start brings the target to a state from which the source's history continues, and returns it.
func (c *copier) start(ctx context.Context, snapshot *follow.Snapshot, compacted bool) (_ follow.State, err error) {
	target := c.writer.state()
	state := target.GetState()
	empty, incomplete := target.GetRevision() == 1, target.GetRevision() < state.GetBaseRevision()
	if snapshot == nil && (compacted || empty || incomplete) {
		if snapshot, err = c.source.Download(ctx, c.progress); err != nil {
			return follow.State{}, err
		}
	}
	if snapshot != nil {
		defer snapshot.File.Close()
		c.verified = snapshot.Began
		c.auth = nil
		return snapshot.State, c.load(ctx, snapshot)
	}
	// The source's current leases would not do: the target needs each lease until the deletion of its keys is copied.
	leases, err := c.target.leases(ctx)
	return follow.State{
		ClusterID: state.GetSourceClusterId(), Generation: state.GetClaim().SourceGeneration,
		Revision: target.GetRevision(), Leases: leases,
	}, err
}

// follow copies the changes of one watch. It returns the state that it has reached, and always an error.
func (c *copier) follow(ctx context.Context, from follow.State) (follow.State, error) {
	group, following := errgroup.WithContext(ctx)
	var f *follow.Follower
	options := follow.Options{Verify: func(ctx context.Context) error {
		began := time.Now()
		if err := c.verify(ctx, from, c.verified); err != nil {
			return err
		}
		c.verified = began
		if c.lasting() && !c.standby {
			c.learnURLs(ctx) // the source may stop right after a cutover
		}
		c.log.Info("following the source", "revision", from.Revision)
		if c.lasting() {
			group.Go(func() error { return c.maintain(following, f) })
		}
		return nil
	}}
	if c.standby {
		options.PasswordInterval = passwordInterval
	}
	f = follow.New(c.source, from, options)
	c.follower.Store(f)
	defer c.follower.Store(nil)
	// A cancelled send would end the writer, so records are added under ctx, which outlasts the watch.
	group.Go(func() error { return f.Run(following, func(r follow.Record) error { return c.add(ctx, r) }) })
	err := group.Wait()
	return f.State(), err
}

func (c *copier) add(ctx context.Context, r follow.Record) error {
	switch r.Kind {
	case follow.KindRevision:
		return c.writer.addRevision(ctx, revisionOf(r), r.Time)
	case follow.KindGrant:
		c.writer.setLease(r.Lease.ID, r.Lease.TTL)
	case follow.KindRevoke:
		c.writer.setLease(r.Lease.ID, 0)
	case follow.KindAuth:
		return c.addAuth(ctx, r.Auth)
	case follow.KindProgress:
		if !c.follower.Load().AuthBehind() {
			c.writer.setCurrent(r.Time, !r.Fenced)
		}
	}
	return nil
}

// addAuth copies the source's latest users. A changelog also delivers earlier ones, whose passwords this command may
// not know, so it could not log in to the target to replace them.
func (c *copier) addAuth(ctx context.Context, delivered *follow.Auth) error {
	generation := c.writer.state().GetState().GetClaim().SourceGeneration
	if generation == nil {
		c.writer.setAuth(delivered)
		return nil
	}
	if delivered.Precedes(c.auth) {
		return nil
	}
	latest, err := c.source.LatestAuth(ctx, generation, delivered)
	if err == nil {
		c.auth = latest
		c.writer.setAuth(latest)
	}
	return err
}

// sync returns the target's revision once it has every change that the source made before the call. It
// needs a concurrent run, and the caller must end ctx when that returns.
func (c *copier) sync(ctx context.Context) (int64, error) {
	for {
		if f := c.follower.Load(); f != nil {
			_, err := f.Sync(ctx)
			if err == nil {
				err = c.writer.flush(ctx)
				return c.writer.state().GetRevision(), err
			}
			if !errors.Is(err, follow.ErrStopped) {
				return 0, err
			}
		}
		if err := clock.Pause(ctx, 20*time.Millisecond); err != nil {
			return 0, err
		}
	}
}

// copyCompaction compacts the target as far as the source, whose watches do not report compactions.
func (c *copier) copyCompaction(ctx context.Context) error {
	target := c.writer.state()
	revision, err := c.source.CompactRevision(ctx, target.GetCompactRevision(), target.GetRevision())
	if revision > target.GetCompactRevision() {
		c.writer.compact(revision)
	}
	return err
}

// checkFences lifts the fences that earlier cutovers left on the source. The fence of another target means that the
// writes now go there, so a standby must not count as up to date.
func (c *copier) checkFences(ctx context.Context) error {
	began := time.Now()
	remaining, err := c.lift(ctx, func(f fence) bool { return f.before(c.own) })
	if err != nil {
		return err
	}
	replaced := slices.ContainsFunc(remaining, func(f fence) bool { return f.ofMigration() && !f.sameImport(c.own) })
	if !replaced {
		c.unreplaced = began
	}
	if c.writer.freeze(replaced, c.unreplaced) && replaced {
		c.log.Warn("the source is fenced, because another cluster has replaced it; empty the target and copy that one")
	}
	return nil
}

// maintain checks the source's fences, copies compactions and logs the progress until ctx ends.
func (c *copier) maintain(ctx context.Context, f *follow.Follower) error {
	for reported := time.Now(); ; {
		if err := c.checkFences(ctx); err != nil {
			return err
		}
		if err := c.copyCompaction(ctx); err != nil {
			return err
		}
		if target := c.writer.state(); time.Since(reported) >= reportInterval {
			reported = time.Now()
			c.log.Info("following the source", "revision", target.GetRevision(), "source_revision", f.SourceRevision(),
				"keys", target.GetKeys(), "leases", target.GetLeases())
			if c.standby {
				c.warnAboutQuota(ctx)
			}
		}
		if err := clock.Pause(ctx, maintenanceInterval); err != nil {
			return err
		}
	}
}
