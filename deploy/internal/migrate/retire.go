package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// retiredNotice explains why a retired target is of no further use.
const retiredNotice = "the target is fenced, and cannot follow the source again because leases have expired on it since the cutover: " +
	"stop it and migrate into a new cluster"

// diverged reports whether the target has revisions of its own. It then refuses every claim.
func diverged(target *migrationv1.ImportResponse) bool {
	finished := target.GetState().GetFinished()
	return finished != nil && target.GetRevision() > finished.GetRevision()
}

// retired reports whether "migrate abort" has fenced the target.
func (m *migrator) retired(ctx context.Context, target *migrationv1.ImportResponse) (bool, error) {
	if !diverged(target) {
		return false, nil
	}
	fences, err := m.targetFences(ctx)
	return slices.ContainsFunc(fences, fenceOf(target.GetState(), 0).sameImport), err
}

// checkNotRetired returns an error if the target is retired.
func (m *migrator) checkNotRetired(ctx context.Context, target *migrationv1.ImportResponse) error {
	retired, err := m.retired(ctx, target)
	if retired {
		return errors.New(retiredNotice)
	}
	return err
}

// retire closes a diverged target with the fence own, provided that the source's leases ending is all
// that has changed on it. The source deletes the same keys once those leases expire there.
func (m *migrator) retire(ctx context.Context, target *migrationv1.ImportResponse, own fence) error {
	retired, err := m.retired(ctx, target)
	if err != nil {
		return err
	}
	if !retired {
		if err := m.checkOnlyExpiry(ctx); err != nil { // a target that is in use must stay writable
			return err
		}
		_, err = within(ctx, m, "target", func(ctx context.Context) (*pb.AlarmResponse, error) {
			raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: uint64(own), Alarm: pb.AlarmType_CORRUPT}
			return connect.Call(ctx, m.log, "fence the target", pb.NewMaintenanceClient(m.target).Alarm, raise)
		})
	}
	var fences []fence
	if err == nil {
		fences, err = within(ctx, m, "source", m.fences)
	}
	if err == nil && slices.ContainsFunc(fences, own.sameImport) { // otherwise an earlier abort has passed this check
		err = m.checkOnlyExpiry(ctx)
	}
	if err != nil {
		return fmt.Errorf(`%w; the target may now be fenced too: to continue with it, run "etcdctl alarm disarm" on it`, err)
	}
	return nil
}

// checkOnlyExpiry returns an error unless the target has what the source has, less some leases and
// their keys. Leases that expire during the check do not make it fail.
func (m *migrator) checkOnlyExpiry(ctx context.Context) error {
	target, err := within(ctx, m, "target", m.target.status)
	if err != nil {
		return err
	}
	finished := target.GetState().GetFinished()
	changed := fmt.Errorf("keys, leases or users have changed since the cutover at revision %d", finished.GetRevision())
	written, err := within(ctx, m, "target", func(ctx context.Context) (bool, error) { return m.writtenSince(ctx, finished) })
	if err != nil {
		return err
	}
	if written {
		return changed
	}
	ended, granted, err := m.endedLeases(ctx)
	if err != nil {
		return err
	}
	source, err := within(ctx, m, "source", func(ctx context.Context) (*pb.RangeResponse, error) {
		all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true, Revision: finished.GetRevision()}
		return connect.Call(ctx, m.log, "count the source's keys", pb.NewKVClient(m.source.Client).Range, all)
	})
	if err != nil {
		return err
	}
	// A lease with keys ends in one revision. Any further revision or missing key is a client's.
	if granted || source.GetHeader().GetRevision() != finished.GetRevision() ||
		target.GetRevision()-finished.GetRevision() > ended.withKeys.Load() || source.GetCount()-target.GetKeys() > ended.keys.Load() {
		return changed
	}
	return nil
}

// writtenSince reports whether the target has a key, user or role that is newer than the cutover.
func (m *migrator) writtenSince(ctx context.Context, finished *migrationv1.Finished) (bool, error) {
	auth, err := connect.Call(ctx, m.log, "read the target's auth status", pb.NewAuthClient(m.target).AuthStatus, &pb.AuthStatusRequest{})
	if err != nil {
		return false, err
	}
	// The auth version is twice the revision, plus 1 while auth is enabled.
	if version := finished.GetAuthVersion(); auth.GetAuthRevision() != version/2 || auth.GetEnabled() != (version%2 == 1) {
		return true, nil
	}
	head, err := m.target.status(ctx)
	if err != nil {
		return false, err
	}
	newer := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, MinModRevision: finished.GetRevision() + 1, KeysOnly: true, Limit: 1}
	newer.Revision = head.GetRevision() // a fenced cluster refuses a read that names none
	response, err := connect.Call(ctx, m.log, "read the target", pb.NewKVClient(m.target).Range, newer)
	return len(response.GetKvs()) > 0, err
}

// endedCounts counts those of some leases that have keys, and their keys.
type endedCounts struct{ withKeys, keys atomic.Int64 }

// endedLeases counts the leases that only the source has, and reports whether the target has one that
// the source lacks.
func (m *migrator) endedLeases(ctx context.Context) (ended *endedCounts, granted bool, _ error) {
	target, err := within(ctx, m, "target", m.targetLeases)
	if err != nil {
		return nil, false, err
	}
	leases := pb.NewLeaseClient(m.source.Client)
	source, err := within(ctx, m, "source", func(ctx context.Context) (*pb.LeaseLeasesResponse, error) {
		return connect.Call(ctx, m.log, "list the source's leases", leases.LeaseLeases, &pb.LeaseLeasesRequest{})
	})
	if err != nil {
		return nil, false, err
	}
	unmatched := map[int64]bool{}
	for _, lease := range target.GetLeases() {
		unmatched[lease.GetID()] = true
	}
	ended = &endedCounts{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLeases)
	for _, lease := range source.GetLeases() {
		if unmatched[lease.GetID()] {
			delete(unmatched, lease.GetID())
			continue
		}
		group.Go(func() error {
			response, err := within(ctx, m, "source", func(ctx context.Context) (*pb.LeaseTimeToLiveResponse, error) {
				return connect.Call(ctx, m.log, "look up a lease on the source", leases.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: lease.GetID(), Keys: true})
			})
			keys := int64(len(response.GetKeys()))
			ended.withKeys.Add(min(keys, 1))
			ended.keys.Add(keys)
			return err
		})
	}
	return ended, len(unmatched) > 0, group.Wait()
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
