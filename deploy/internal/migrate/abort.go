package migrate

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// abort is "migrate abort".
func (m *migrator) abort(ctx context.Context) error {
	matches, result := fence.ofMigration, "The source accepts writes. The target was not asked; make sure that it stays stopped."
	var state *migrationv1.State
	if !m.force {
		target, err := m.closeTarget(ctx)
		if err != nil {
			return fmt.Errorf("%w; no fence was lifted, because the target may accept writes: "+
				"to discard the target and all that was written to it, stop it and add --force", err)
		}
		own := abortFence(target)
		state, matches = target.GetState(), func(f fence) bool { return f.before(own) }
		result = `The source accepts writes and the target does not. "holdfast migrate run" continues the migration.`
		if diverged(target) {
			result = "The source accepts writes; " + retiredNotice + "."
		}
	}
	remaining, err := within(ctx, m, "source", func(ctx context.Context) ([]fence, error) { return m.lift(ctx, matches) })
	if err != nil {
		return fmt.Errorf(`%w; it may still be fenced: run "holdfast migrate abort" again`, err)
	}
	if err := foreignAlarm(remaining, state); err != nil {
		return err
	}
	if len(remaining) > 0 {
		return errors.New("another cutover has fenced the source since this command began")
	}
	_, err = fmt.Fprintln(m.stdout, result)
	return err
}

// abortFence returns the fence that follows those of all cutovers to a closed target.
func abortFence(target *migrationv1.ImportResponse) fence {
	generation := target.GetState().GetClaim().GetGeneration()
	if diverged(target) { // the last claim is the cutover's
		generation++
	}
	return fenceOf(target.GetState(), generation)
}

// closeTarget cancels any cutover in progress, and undoes a finished one if the target allows that. It
// returns the target's state, which is diverged if the target was retired.
func (m *migrator) closeTarget(ctx context.Context) (*migrationv1.ImportResponse, error) {
	_, target, err := m.contact(ctx)
	if err != nil {
		return nil, err
	}
	if target.GetState().GetFinished().GetForcedAtRevision() != 0 {
		return nil, errors.New("a forced promotion cannot be undone")
	}
	finished := target.GetState().GetFinished() != nil
	if finished { // before the claim, because "migrate run" lifts the fence as soon as it sees that
		if err := m.returnLeases(ctx); err != nil {
			return nil, err
		}
	}
	claim, err := within(ctx, m, "target", func(ctx context.Context) (*claim, error) {
		return m.target.seize(ctx, migrationv1.Purpose_PURPOSE_UNSPECIFIED, true)
	})
	if err == nil {
		target = claim.last
	} else if finished {
		if target, _ = within(ctx, m, "target", m.target.status); diverged(target) { // otherwise the claim's error stands
			err = m.retire(ctx, target, abortFence(target))
		}
	}
	if err == nil && finished { // again, to cover the keepalives that the target acknowledged meanwhile
		err = m.returnLeases(ctx)
	}
	return target, err
}

// returnLeases renews the target's leases on the source, which has not seen the keepalives of the clients
// that have moved. A source that refuses keepalives restarts its leases itself when its fence is lifted.
func (m *migrator) returnLeases(ctx context.Context) error {
	if m.refusesKeepAlives(ctx) {
		return nil
	}
	list, err := within(ctx, m, "target", m.targetLeases)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLeases)
	for _, lease := range list.GetLeases() {
		group.Go(func() error { return m.returnLease(ctx, lease.GetID()) })
	}
	return group.Wait()
}

// returnLease fails if the lease is overdue on the source. etcd does not renew such a lease, and revokes
// it once the fence is lifted.
func (m *migrator) returnLease(ctx context.Context, id int64) error {
	leases := pb.NewLeaseClient(m.source.Client)
	source, err := within(ctx, m, "source", func(ctx context.Context) (*pb.LeaseTimeToLiveResponse, error) {
		return connect.Call(ctx, m.log, "look up a lease on the source", leases.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id})
	})
	switch {
	case err != nil || source.GetGrantedTTL() == 0: // the target refuses the claim if it granted the lease itself
		return err
	case source.GetTTL() <= 0: // rounded towards 0
		return fmt.Errorf("lease %x is live on the target but has run out on the source, which would revoke it: "+
			"restart the source's leader, which restarts all leases, and run this command again at once", id)
	}
	return m.onSource(ctx, func(ctx context.Context) error {
		return connect.Retry(ctx, m.log, "renew a lease on the source", func() error { return keepAlive(ctx, leases, id) })
	})
}

func (m *migrator) targetLeases(ctx context.Context) (*pb.LeaseLeasesResponse, error) {
	return connect.Call(ctx, m.log, "list the target's leases",
		pb.NewLeaseClient(m.target).LeaseLeases, &pb.LeaseLeasesRequest{})
}
