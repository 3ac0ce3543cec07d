package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/timing"
)

// sourceTimeout limits a call to the source after the cutover, when it may be gone. It is shorter
// than any lease TTL that suits the distance.
const sourceTimeout = timing.T

// concurrentLeases limits the leases that are being checked at one time.
const concurrentLeases = 32

// relayed is a lease that clients may still renew on the source.
type relayed struct {
	due   time.Time
	ended bool
}

// relayLeases keeps each lease on the target for at least as long as the source promises. A fenced etcd
// still acknowledges keepalives, so a client that has not moved yet would not notice that it lost its
// lease. It returns when no lease is left, the source refuses the lookups or has been down for the
// command's timeout, or the cutover was undone.
func (m *migrator) relayLeases(ctx context.Context) (reopened bool, _ error) {
	list, err := m.targetLeases(ctx)
	if err != nil {
		return false, err
	}
	leases := map[int64]*relayed{}
	for _, lease := range list.GetLeases() {
		leases[lease.GetID()] = &relayed{}
	}
	m.log.Info("the cutover has finished; renewing the leases that clients still renew on the source, until the source is stopped", "leases", len(leases))
	for answered, wasUp := time.Now(), true; len(leases) > 0; {
		target, err := m.target.status(ctx)
		if err != nil || target.GetState().GetFinished() == nil {
			return err == nil, err
		}
		if retired, _ := m.retired(ctx, target); retired { // after an error, the next round asks again
			return false, errors.New(retiredNotice)
		}
		_, sourceErr := m.sourceTTL(ctx, 0)
		up := sourceErr == nil
		if up {
			answered = time.Now()
		}
		// When the source goes down, any lease may have been renewed just before.
		if err := m.relayDue(ctx, leases, up, wasUp && !up); err != nil {
			return false, err
		}
		if _, isStatus := status.FromError(sourceErr); !up && isStatus && !connect.Transient(sourceErr) {
			return false, fmt.Errorf("the source: %w; its leases are no longer renewed on the target", plain(sourceErr))
		}
		if !up && time.Since(answered) >= m.timeout {
			m.log.Warn("the source does not respond, so its leases are no longer renewed on the target; unless it was stopped, run this command again",
				"leases", len(leases), "error", plain(sourceErr))
			return false, nil
		}
		if wasUp = up; clock.Pause(ctx, pollInterval) != nil {
			return false, ctx.Err()
		}
	}
	m.log.Info("the migration is complete: the source renews no more leases")
	return false, nil
}

func (m *migrator) targetLeases(ctx context.Context) (*pb.LeaseLeasesResponse, error) {
	return connect.Call(ctx, m.log, "list the target's leases", pb.NewLeaseClient(m.target).LeaseLeases, &pb.LeaseLeasesRequest{})
}

func (m *migrator) relayDue(ctx context.Context, leases map[int64]*relayed, sourceUp, all bool) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLeases)
	now := time.Now()
	for id, lease := range leases {
		if all || !lease.due.After(now) {
			group.Go(func() error { return m.relay(ctx, id, lease, sourceUp) })
		}
	}
	err := group.Wait()
	maps.DeleteFunc(leases, func(_ int64, lease *relayed) bool { return lease.ended })
	return err
}

// relay renews one lease on the target unless it is known to outlast the source's.
func (m *migrator) relay(ctx context.Context, id int64, lease *relayed, sourceUp bool) error {
	// The source is read first, so that a delay between the reads can only understate the target's TTL, which
	// errs toward renewing.
	promised := int64(math.MaxInt64)
	if sourceUp {
		if source, err := m.sourceTTL(ctx, id); err == nil {
			promised = source.GetTTL()
		}
	}
	target, err := connect.Call(ctx, m.log, "look up a lease on the target", pb.NewLeaseClient(m.target).LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id})
	if err != nil {
		return err
	}
	remaining := target.GetTTL()
	if lease.ended = promised < 0 || remaining < 0; lease.ended {
		return nil
	}
	if promised >= remaining { // both are rounded down
		if err := m.renew(ctx, id); err != nil {
			return err
		}
		remaining = target.GetGrantedTTL()
	}
	const checksPerTTL, longest = 3, 3600
	lease.due = time.Now().Add(time.Duration(min(remaining, longest)) * time.Second / checksPerTTL)
	return nil
}

func (m *migrator) sourceTTL(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, m.source.Client.Wait(sourceTimeout))
	defer cancel()
	return pb.NewLeaseClient(m.source.Client).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id})
}

// renew renews a lease on the target, unless the cutover was undone: a closed target acknowledges no keepalive.
func (m *migrator) renew(ctx context.Context, id int64) error {
	return connect.Retry(ctx, m.log, "renew a lease on the target", func() error {
		err := keepAlive(ctx, pb.NewLeaseClient(m.target), id)
		if err != nil {
			if target, err := m.target.status(ctx); err != nil || target.GetState().GetFinished() == nil {
				return err
			}
		}
		return err
	})
}

// keepAlive sends one keepalive and waits for its response.
func keepAlive(ctx context.Context, leases pb.LeaseClient, id int64) error {
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	stream, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the error
	_, err = stream.Recv()
	return err
}
