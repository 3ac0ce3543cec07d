package migrate

import (
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// guard keeps the old primary of a promoted standby fenced. It always returns an error, which is errDisplaced if the
// promotion was undone.
func (m *migrator) guard(ctx context.Context, target *migrationv1.ImportResponse) error {
	state := target.GetState()
	m.log.Info("the standby has been promoted; fencing the old primary whenever it answers")
	group, ctx := errgroup.WithContext(ctx)
	// After a forced promotion the two sites have different data, so a lease on one means nothing on the other.
	relaying := state.GetFinished().GetForcedAtRevision() != 0
	group.Go(func() error {
		for fenced := false; ; {
			raised, err := m.fenceOldPrimary(ctx, state)
			if err != nil && !errors.Is(err, errSilent) && !errors.Is(err, errEmptied) {
				return err
			}
			if raised || err == nil && !fenced {
				m.log.Info(`the old primary is fenced; "holdfast standby lost" lists any writes that only it has`)
			}
			fenced = err == nil
			if fenced && !relaying {
				relaying = true
				group.Go(func() error {
					_, err := m.relayLeases(ctx)
					return err
				})
			}
			if err := clock.Pause(ctx, heartbeatInterval); err != nil {
				return err
			}
		}
	})
	return group.Wait()
}

// fenceOldPrimary raises the fence of the promotion in state, unless it is in effect. It reads the target after the
// source has answered, so that a long wait cannot make it fence a cluster that has become the primary again.
func (m *migrator) fenceOldPrimary(ctx context.Context, state *migrationv1.State) (raised bool, _ error) {
	if err := m.checkOldPrimary(ctx, state); err != nil {
		return false, err
	}
	target, err := within(ctx, m, "target", m.target.status)
	if err != nil {
		return false, err
	}
	if target.GetState().GetClaim().GetToken() != state.GetClaim().GetToken() {
		return false, errDisplaced
	}
	if err := m.checkNotReplaced(ctx); err != nil {
		return false, err
	}
	own := fenceOf(state, state.GetClaim().GetGeneration())
	err = m.onSource(ctx, func(ctx context.Context) error {
		all, err := m.fences(ctx)
		if err != nil {
			return err
		}
		if slices.Contains(all, own) {
			if refuses, err := m.refusesWrites(ctx); refuses || err != nil {
				return err
			}
			// etcd before 3.6 can list an alarm that it no longer enforces, and enforces only a new one.
			if _, err := m.lift(ctx, own.sameImport); err != nil {
				return err
			}
		}
		_, err = m.alarm(ctx, pb.AlarmRequest_ACTIVATE, own)
		raised = err == nil
		return err
	})
	return raised, err
}

var errEmptied = errors.New("the standby is already promoted, and --from is empty, so it was not fenced")

// checkOldPrimary returns an error unless the source is the cluster that the promoted standby followed, which may have
// been restored. A site that was emptied to become the next standby can have the same address and cluster ID.
func (m *migrator) checkOldPrimary(ctx context.Context, state *migrationv1.State) error {
	source, err := within(ctx, m, "source", m.source.Head)
	if err := cmp.Or(err, checkSource(source, state)); err != nil {
		return err
	}
	err = m.onSource(ctx, func(ctx context.Context) error { return m.checkGeneration(ctx, state) })
	if !errors.Is(err, follow.ErrDiverged) {
		return err
	}
	imported, err := within(ctx, m, "source", m.sourceImport)
	switch {
	case imported.GetState() != nil:
		return errors.New("--to has been promoted, and --from was emptied and has become a standby or a primary since: " +
			"nothing was changed")
	case source.GetRevision() == 1:
		return errEmptied
	}
	return err
}

// checkNotReplaced returns an error if the target has a fence itself, so that it is no longer the primary.
func (m *migrator) checkNotReplaced(ctx context.Context) error {
	alarms, err := m.targetFences(ctx)
	if slices.ContainsFunc(alarms, fence.ofMigration) {
		return errors.New("--to is fenced, because another cluster has replaced it: to make it a standby, delete its data")
	}
	return err
}

// targetFences returns all CORRUPT alarms of the target.
func (m *migrator) targetFences(ctx context.Context) (all []fence, _ error) {
	response, err := within(ctx, m, "target", func(ctx context.Context) (*pb.AlarmResponse, error) {
		request := &pb.AlarmRequest{Alarm: pb.AlarmType_CORRUPT}
		return connect.Call(ctx, m.log, "read the target's alarms", pb.NewMaintenanceClient(m.target).Alarm, request)
	})
	for _, alarm := range response.GetAlarms() {
		all = append(all, fence(alarm.GetMemberID()))
	}
	return all, err
}
