package migrate

import (
	"context"
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// returnLeases renews the target's leases on the source, which has not seen the keepalives of the clients
// that have moved. A source that refuses keepalives restarts its leases itself when its fence is lifted.
func (m *migrator) returnLeases(ctx context.Context) error {
	if m.source.RefusesKeepAlives(ctx) {
		return nil
	}
	leases, err := m.within(ctx, "target", m.target.leases)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLeases)
	for id := range leases {
		group.Go(func() error { return m.returnLease(ctx, id) })
	}
	return group.Wait()
}

// returnLease fails if the lease is overdue on the source. etcd does not renew such a lease, and revokes
// it once the fence is lifted.
func (m *migrator) returnLease(ctx context.Context, id int64) error {
	source, err := m.sourceLease(ctx, &pb.LeaseTimeToLiveRequest{ID: id})
	switch {
	case err != nil || source.GetGrantedTTL() == 0: // the target refuses the claim if it granted the lease itself
		return err
	case source.GetTTL() <= 0: // rounded towards 0
		return fmt.Errorf("lease %x is live on the target but has run out on the source, which would revoke it: "+
			"restart the source's leader, which restarts all leases, and run this command again at once", id)
	}
	return m.onSource(ctx, func(ctx context.Context) error {
		return connect.Retry(ctx, m.log, "renew a lease on the source", func() error {
			return follow.KeepAlive(ctx, m.source.Client, id)
		})
	})
}

func (m *migrator) sourceLease(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	return m.ask(ctx, "source", "look up a lease on the source", pb.NewLeaseClient(m.source.Client).LeaseTimeToLive, r)
}

// checkOnlyExpiry returns an error unless the target has what the source has, less some leases and
// their keys. Leases that expire during the check do not make it fail.
func (m *migrator) checkOnlyExpiry(ctx context.Context) error {
	target, err := m.within(ctx, "target", m.target.status)
	if err != nil {
		return err
	}
	finished := target.GetState().GetFinished()
	changed := fmt.Errorf("keys, leases or users have changed since the cutover at revision %d", finished.GetRevision())
	written, err := m.within(ctx, "target", func(ctx context.Context) (bool, error) {
		return m.writtenSince(ctx, finished)
	})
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
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true, Revision: finished.GetRevision()}
	source, err := m.ask(ctx, "source", "count the source's keys", pb.NewKVClient(m.source.Client).Range, all)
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
	unmatched, err := m.within(ctx, "target", m.target.leases)
	if err != nil {
		return nil, false, err
	}
	list := pb.NewLeaseClient(m.source.Client).LeaseLeases
	source, err := m.ask(ctx, "source", "list the source's leases", list, &pb.LeaseLeasesRequest{})
	if err != nil {
		return nil, false, err
	}
	ended = &endedCounts{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLeases)
	for _, lease := range source.GetLeases() {
		if _, live := unmatched[lease.GetID()]; live {
			delete(unmatched, lease.GetID())
			continue
		}
		group.Go(func() error {
			response, err := m.sourceLease(ctx, &pb.LeaseTimeToLiveRequest{ID: lease.GetID(), Keys: true})
			keys := int64(len(response.GetKeys()))
			ended.withKeys.Add(min(keys, 1))
			ended.keys.Add(keys)
			return err
		})
	}
	return ended, len(unmatched) > 0, group.Wait()
}
