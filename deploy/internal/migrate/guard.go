package migrate

import (
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// guard keeps the old primary of a promoted standby fenced. It always returns an error, which is errDisplaced if the
// promotion was undone.
func (s standbySite) guard(ctx context.Context, target *migrationv1.ImportResponse) error {
	state := target.GetState()
	s.log.Info("the standby has been promoted; fencing the old primary whenever it answers")
	group, ctx := errgroup.WithContext(ctx)
	returned := make(chan struct{}, 1)
	group.Go(func() error { return s.relayAfter(ctx, returned) })
	group.Go(func() error {
		for fenced := false; ; {
			raised, err := s.fenceOldPrimary(ctx, state)
			if err != nil && !errors.Is(err, errSilent) && !errors.Is(err, errEmptied) {
				return err
			}
			if raised || err == nil && !fenced {
				s.log.Info(`the old primary is fenced; "holdfast standby lost" lists any writes that only it has`)
				select {
				case returned <- struct{}{}:
				default:
				}
			}
			fenced = err == nil
			if err := clock.Pause(ctx, heartbeatInterval); err != nil {
				return err
			}
		}
	})
	return group.Wait()
}

// relayAfter runs a lease relay each time that the old primary has been fenced or has returned.
func (s standbySite) relayAfter(ctx context.Context, returned <-chan struct{}) error {
	for {
		select {
		case <-returned:
		case <-ctx.Done():
			return ctx.Err()
		}
		if _, err := leaseRelay(s).run(ctx); err != nil {
			return err
		}
	}
}

// fenceOldPrimary raises the fence of the promotion in state, unless it is in effect. It reads the target after the
// source has answered, so that a long wait cannot make it fence a cluster that has become the primary again.
func (s standbySite) fenceOldPrimary(ctx context.Context, state *migrationv1.State) (raised bool, _ error) {
	if err := s.checkOldPrimary(ctx, state); err != nil {
		return false, err
	}
	target, err := within(ctx, s.migrator, "target", s.target.status)
	if err != nil {
		return false, err
	}
	if target.GetState().GetClaim().GetToken() != state.GetClaim().GetToken() {
		return false, errDisplaced
	}
	if err := s.checkNotReplaced(ctx); err != nil {
		return false, err
	}
	own := fenceOf(state, state.GetClaim().GetGeneration())
	missing := false
	err = s.onSource(ctx, func(ctx context.Context) error {
		all, err := s.fences(ctx)
		if err != nil {
			return err
		}
		if slices.Contains(all, own) {
			if refuses, err := s.refusesWrites(ctx); refuses || err != nil {
				return err
			}
			// etcd before 3.6 can list an alarm that it no longer enforces, and enforces only a new one.
			if _, err := s.lift(ctx, own.sameImport); err != nil {
				return err
			}
		}
		missing = true
		return nil
	})
	if !missing {
		return false, err
	}
	// The fence is also missing if the site has been emptied since the first check.
	if err := s.checkOldPrimary(ctx, state); err != nil {
		return false, err
	}
	err = s.onSource(ctx, func(ctx context.Context) error {
		_, err := s.alarm(ctx, pb.AlarmRequest_ACTIVATE, own)
		return err
	})
	return err == nil, err
}

var errEmptied = errors.New("the standby is already promoted, and --from is empty, so it was not fenced")

// checkOldPrimary returns an error unless the source is the cluster that the promoted standby followed, which may have
// been restored. A site that was emptied to become the next standby can have the same address and cluster ID.
func (s standbySite) checkOldPrimary(ctx context.Context, state *migrationv1.State) error {
	source, err := within(ctx, s.migrator, "source", s.source.Head)
	if err := cmp.Or(err, checkSource(source, state)); err != nil {
		return err
	}
	err = s.onSource(ctx, func(ctx context.Context) error { return s.checkGeneration(ctx, state) })
	if !errors.Is(err, follow.ErrDiverged) {
		return err
	}
	imported, err := within(ctx, s.migrator, "source", s.sourceImport)
	switch {
	case importedSince(imported.GetState(), state):
		return errors.New("--to has been promoted, and --from was emptied and has become a standby or a primary since: " +
			"nothing was changed")
	case source.GetRevision() == 1 && imported.GetState() == nil:
		return errEmptied
	}
	return err
}

// importedSince reports whether the old primary's own import is later than the promoted standby's. A primary that was
// once a standby keeps the record of that, but its import finished before the first snapshot of it was copied.
func importedSince(own, promoted *migrationv1.State) bool {
	finished := own.GetFinished()
	return own != nil && (finished == nil || finished.GetRevision() > promoted.GetClaim().GetSnapshotRevision())
}

// checkNotReplaced returns an error if the target has a fence itself, so that it is no longer the primary.
func (s standbySite) checkNotReplaced(ctx context.Context) error {
	alarms, err := s.targetFences(ctx)
	if slices.ContainsFunc(alarms, fence.ofMigration) {
		return errors.New("--to is fenced, because another cluster has replaced it: to make it a standby, delete its data")
	}
	return err
}
