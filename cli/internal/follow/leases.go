package follow

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// lookupsMax limits the concurrent lookups of leases.
const lookupsMax = 32

// lookUpLeases returns the granted TTLs of those leases that exist. The leader answers each lookup.
func (s *Source) lookUpLeases(ctx context.Context, ids []int64) (map[int64]int64, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	var mu sync.Mutex
	ttls := map[int64]int64{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(lookupsMax)
	for _, id := range ids {
		group.Go(func() error {
			lease, err := connect.Call(ctx, s.Logger, "look up a lease", pb.NewLeaseClient(s.Client).LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id})
			if lease.GetGrantedTTL() > 0 { // the remaining TTL is negative while an expiry is pending
				mu.Lock()
				defer mu.Unlock()
				ttls[id] = lease.GetGrantedTTL()
			}
			return err
		})
	}
	return ttls, group.Wait()
}

// Leases returns the granted TTL in seconds of every lease that existed throughout the call. Unlike a
// poll, it looks up each of them.
func (s *Source) Leases(ctx context.Context) (map[int64]int64, error) {
	if _, err := s.Head(ctx); err != nil { // the list is not linearizable, so the member first catches up
		return nil, err
	}
	list, err := connect.Call(ctx, s.Logger, "list the leases", pb.NewLeaseClient(s.Client).LeaseLeases, &pb.LeaseLeasesRequest{})
	if err != nil {
		return nil, err
	}
	ids := make([]int64, len(list.GetLeases()))
	for i, lease := range list.GetLeases() {
		ids[i] = lease.GetID()
	}
	return s.lookUpLeases(ctx, ids)
}

// unknownLeases returns the leases that the revisions use and that have not been granted yet.
func (f *Follower) unknownLeases(batch []Record) []int64 {
	var ids []int64
	for _, revision := range batch {
		for _, event := range revision.Events {
			if id := event.GetKv().GetLease(); id != 0 && !f.granted(id) {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (f *Follower) granted(id int64) bool {
	_, ok := f.state.Leases[id]
	return ok
}

// grantUsed delivers the missing grants of the leases that a revision uses.
func (f *Follower) grantUsed(revision Record, ttls map[int64]int64) error {
	for _, event := range revision.Events {
		id := event.GetKv().GetLease()
		if id == 0 {
			continue
		}
		if f.lastUse[id] = revision.Revision; f.granted(id) {
			continue
		}
		lease := Lease{ID: id, TTL: ttls[id]}
		if lease.TTL == 0 {
			lease.TTL, lease.Estimated = history.EstimatedTTL, true
		}
		if err := f.emit(Record{Kind: KindGrant, Time: revision.Time, Lease: lease}); err != nil {
			return err
		}
	}
	return nil
}

// pollLeases delivers the differences between the source's leases and the known ones, and then a
// progress record.
func (f *Follower) pollLeases(ctx context.Context) error {
	f.leasePoll.Lock()
	defer f.leasePoll.Unlock()
	began := time.Now()
	before, err := f.head(ctx)
	if err != nil {
		return err
	}
	list, err := connect.Call(ctx, f.source.Logger, "list the leases", pb.NewLeaseClient(f.source.Client).LeaseLeases, &pb.LeaseLeasesRequest{})
	if err != nil {
		return err
	}
	// Catching up first makes the known leases include those of every revision up to before.
	var differing []int64
	if err := f.submit(ctx, before, func() error { differing = f.differingLeases(list.GetLeases()); return nil }); err != nil {
		return err
	}
	// The list may come from a member that lags, so the leader confirms each difference.
	ttls, err := f.source.lookUpLeases(ctx, differing)
	after := before
	if err == nil && len(ttls) < len(differing) {
		after, err = f.head(ctx) // includes the deletion of the ended leases' keys
	}
	if err != nil {
		return err
	}
	return f.submit(ctx, after, func() error {
		if err := f.reconcile(differing, ttls, before); err != nil {
			return err
		}
		return f.emit(Record{Kind: KindProgress, Time: began})
	})
}

// differingLeases returns the leases that are either listed or known, but not both.
func (f *Follower) differingLeases(listed []*pb.LeaseStatus) (ids []int64) {
	missing := maps.Clone(f.state.Leases)
	for _, lease := range listed {
		if delete(missing, lease.GetID()); !f.granted(lease.GetID()) {
			ids = append(ids, lease.GetID())
		}
	}
	ids = slices.AppendSeq(ids, maps.Keys(missing))
	slices.Sort(ids)
	return ids
}

// reconcile delivers the results of lookups that began after revision before. A lease that a later
// revision used may have been granted again since, so its revocation is left to the next poll.
func (f *Follower) reconcile(ids []int64, ttls map[int64]int64, before int64) error {
	for _, id := range ids {
		var err error
		switch ttl, exists := ttls[id]; {
		case exists && !f.granted(id):
			err = f.emit(Record{Kind: KindGrant, Lease: Lease{ID: id, TTL: ttl}})
		case !exists && f.granted(id) && f.lastUse[id] <= before:
			err = f.emit(Record{Kind: KindRevoke, Lease: Lease{ID: id}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
