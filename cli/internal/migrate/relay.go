package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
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
// lease. It returns when no lease is left or the source refuses the lookups, and errDisplaced if the cutover was
// undone. Once the source has been down for the command's timeout, a migration's relay returns, and a standby's waits.
func (m *migrator) relayLeases(ctx context.Context) error {
	if m.source.RefusesKeepAlives(ctx) {
		m.log.Info("the cutover has finished, and the source refuses keepalives, so none are passed on")
		return nil
	}
	ttls, err := m.target.leases(ctx)
	if err != nil {
		return err
	}
	leases := map[int64]*relayed{}
	for id := range ttls {
		leases[id] = &relayed{}
	}
	m.log.Info("the cutover has finished; renewing the leases that clients still renew on the source, "+
		"until the source is stopped", "leases", len(leases))
	for answered, wasUp := time.Now(), true; len(leases) > 0; {
		target, err := m.target.status(ctx)
		if err != nil || target.GetState().GetFinished() == nil {
			return cmp.Or(err, errDisplaced)
		}
		if read := (sites{target: target}); read.diverged() {
			read.targetAlarms, _ = m.targetFences(ctx) // after an error, the next round asks again
			if read.retired() {
				return errRetired
			}
		}
		_, sourceErr := m.sourceTTL(ctx, 0)
		up := sourceErr == nil
		if up {
			answered = time.Now()
		}
		// When the source goes down, any lease may have been renewed just before.
		lost := !up && time.Since(answered) >= m.timeout
		if !lost || wasUp {
			if err := m.relayDue(ctx, leases, up, wasUp && !up); err != nil {
				return err
			}
		}
		if _, isStatus := status.FromError(sourceErr); !up && isStatus && !connect.Transient(sourceErr) {
			return fmt.Errorf("the source: %w; its leases are no longer renewed on the target", plain(sourceErr))
		}
		if lost && !m.standby {
			m.log.Warn("the source does not respond, so its leases are no longer renewed on the target; "+
				"unless it was stopped, run this command again", "leases", len(leases), "error", plain(sourceErr))
			return nil
		}
		if wasUp = up; clock.Pause(ctx, pollInterval) != nil {
			return ctx.Err()
		}
	}
	m.log.Info("the migration is complete: the source renews no more leases")
	return nil
}

// relayAfter runs a lease relay each time that the old primary has been fenced or has returned.
func (m *migrator) relayAfter(ctx context.Context, returned <-chan struct{}) error {
	for {
		select {
		case <-returned:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := m.relayLeases(ctx); err != nil && !errors.Is(err, errDisplaced) {
			return err
		}
	}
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
	overdue := false
	if sourceUp {
		if source, err := m.sourceTTL(ctx, id); err == nil {
			promised = source.GetTTL()
			overdue = promised < 0 // etcd counts on below 0
		}
	}
	target, err := connect.Call(ctx, m.log, "look up a lease on the target",
		pb.NewLeaseClient(m.target).LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id})
	if err != nil {
		return err
	}
	remaining := target.GetTTL()
	if lease.ended = promised < 0 || remaining < 0; lease.ended {
		return nil
	}
	if !overdue && promised >= remaining { // both are rounded down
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
		err := follow.KeepAlive(ctx, m.target, id)
		if err != nil {
			if target, err := m.target.status(ctx); err != nil || target.GetState().GetFinished() == nil {
				return err
			}
		}
		return err
	})
}
