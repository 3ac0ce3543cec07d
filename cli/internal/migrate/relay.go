package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// sourceTimeout limits a call to the source after the cutover, when it may be gone. It is shorter
// than any lease TTL that suits the distance.
const sourceTimeout = timing.T

const (
	// stopTime is how long a stopping etcd may still serve its streams after it has closed its listeners.
	stopTime = 10 * timing.T
	// restartTime is how long the relay waits for a stopped source to return, if a lease lasts that long.
	restartTime = 15 * timing.T
)

// concurrentLeases limits the leases that are being checked at one time.
const concurrentLeases = 32

// relayed is a lease that clients may still renew on the source.
type relayed struct {
	ttl   time.Duration
	due   time.Time
	ended bool
}

// contact is what a relay knows about the keepalives that the source acknowledges.
type contact uint8

const (
	// sourceUp means that the source answers, and shows them.
	sourceUp contact = iota
	// sourceSilent means that it may acknowledge any, so the relay renews all leases.
	sourceSilent
	// sourceGone means that it acknowledges none.
	sourceGone
)

// errUnfenced means that a migration's source has just lost its fence.
var errUnfenced = errors.New("the source has lost its fence")

// leaseRelay holds what lasts from one round of relayLeases to the next.
type leaseRelay struct {
	*migrator
	leases  map[int64]*relayed
	contact contact
	// listed is set once the source has listed its members to this relay.
	listed bool
	// running is when the source last answered, or was silent without being known to be stopped.
	running time.Time
	// changed is when contact last changed.
	changed time.Time
	// fencedAt is when the source's fence was last seen to hold, or zero.
	fencedAt time.Time
}

// relayLeases keeps each lease on the target for at least as long as the source promises. A fenced etcd
// still acknowledges keepalives, so a client that has not moved yet would not notice that it lost its
// lease. It returns when no lease is left, or the source stays stopped or refuses the lookups. It returns
// errDisplaced if the cutover was undone, and errUnfenced if the caller should raise the fence again.
func (m *migrator) relayLeases(ctx context.Context) error {
	if m.source.RefusesKeepAlives(ctx) {
		m.log.Info("the cutover has finished, and the source refuses keepalives, so none are passed on")
		return nil
	}
	ttls, err := m.target.leases(ctx)
	if err != nil {
		return err
	}
	r := &leaseRelay{migrator: m, leases: map[int64]*relayed{}, running: time.Now()}
	for id, ttl := range ttls {
		r.leases[id] = &relayed{ttl: time.Duration(ttl) * time.Second}
	}
	m.log.Info("the cutover has finished; renewing the leases that clients still renew on the source",
		"leases", len(r.leases))
	for {
		target, err := r.readOpenTarget(ctx)
		if err != nil {
			return err
		}
		if err := r.round(ctx); err != nil {
			return err
		}
		if err := r.checkFence(ctx, target); err != nil {
			return err
		}
		if len(r.leases) == 0 {
			m.log.Info("the migration is complete: the source renews no more leases")
			return nil
		}
		if r.contact == sourceGone && time.Since(r.changed) >= m.source.Client.Wait(restartTime) {
			m.log.Info("the source stays stopped, so its leases are no longer renewed", "leases", len(r.leases))
			return nil
		}
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// readOpenTarget returns the target's state, or an error if the cutover has been undone.
func (r *leaseRelay) readOpenTarget(ctx context.Context) (read sites, err error) {
	if read.target, err = r.target.status(ctx); err != nil || !read.opened() {
		return read, cmp.Or(err, errDisplaced)
	}
	if read.diverged() {
		read.targetAlarms, _ = r.targetFences(ctx) // after an error, the next round asks again
	}
	if read.retired() {
		return read, errRetired
	}
	return read, nil
}

// round asks whether the source is up, and renews the leases that are due.
func (r *leaseRelay) round(ctx context.Context) error {
	_, sourceErr := r.sourceTTL(ctx, 0)
	before := r.contact
	r.contact = r.classify(ctx, sourceErr)
	changed := r.contact != before
	if changed {
		r.changed = time.Now()
	}
	_, isStatus := status.FromError(sourceErr)
	refused := sourceErr != nil && isStatus && !connect.Transient(sourceErr)
	switch {
	case refused, changed && r.contact == sourceSilent && r.standby:
	case changed && r.contact == sourceSilent:
		r.log.Warn("the source does not respond, so all of its leases are renewed on the target; "+
			"if it is stopped for good, stop this command too", "leases", len(r.leases), "error", plain(sourceErr))
	case changed && r.contact == sourceGone:
		r.log.Info("the source is stopped; waiting in case it restarts", "leases", len(r.leases))
	case changed && r.source.RefusesKeepAlives(ctx):
		clear(r.leases)
	case r.contact == sourceGone: // if it restarts before a lease has run out, the holder can still renew that
		gone := time.Since(r.changed)
		maps.DeleteFunc(r.leases, func(_ int64, lease *relayed) bool { return lease.ttl < gone })
		return nil
	}
	// When the contact changes, any lease may have been renewed just before.
	if err := r.relayDue(ctx, r.leases, r.contact == sourceUp, changed); err != nil {
		return err
	}
	if refused {
		return fmt.Errorf("the source: %w; its leases are no longer renewed on the target", plain(sourceErr))
	}
	return nil
}

// classify returns the contact after a call to the source. The source counts as gone once nothing has listened at any
// of its URLs for stopTime. A standby's primary does so after any silence of that length, because it is expected to
// vanish, and the leases would then never end.
func (r *leaseRelay) classify(ctx context.Context, sourceErr error) contact {
	ctx, cancel := context.WithTimeout(ctx, r.source.Client.Wait(sourceTimeout))
	defer cancel()
	switch urls := r.sourceURLs.Load(); {
	case sourceErr == nil:
		r.running = time.Now()
		r.listed = r.listed || r.learnURLs(ctx)
		return sourceUp
	case r.standby:
	case status.Code(sourceErr) == codes.DeadlineExceeded || urls == nil || !connect.NothingListens(ctx, *urls):
		r.running = time.Now()
	}
	if time.Since(r.running) < r.source.Client.Wait(stopTime) {
		return sourceSilent
	}
	return sourceGone
}

// learnURLs sets m.sourceURLs, and reports whether the source answered. --from alone may name a tunnel or a load
// balancer, which can stop before the source does.
func (m *migrator) learnURLs(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, m.source.Client.Wait(sourceTimeout))
	defer cancel()
	list, err := pb.NewClusterClient(m.source.Client).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return false
	}
	urls := slices.Clone(m.from.Endpoints)
	for _, member := range list.GetMembers() {
		urls = append(urls, member.GetClientURLs()...)
	}
	m.sourceURLs.Store(&urls)
	return true
}

// checkFence tests the fence of a migration's source every maintenanceInterval, and before the relay ends. A standby
// has its guard for that. A fence that was not seen to hold recently is not raised again, because the operator may
// have lifted it by force while the target was down.
func (r *leaseRelay) checkFence(ctx context.Context, read sites) error {
	last := len(r.leases) == 0
	if r.standby || r.contact != sourceUp || !last && time.Since(r.fencedAt) < maintenanceInterval {
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, r.source.Client.Wait(sourceTimeout))
	defer cancel()
	fenced, err := r.source.Fenced(asking)
	if err == nil {
		read.source, err = r.source.Head(asking)
	}
	final := read.target.GetState().GetFinished().GetRevision()
	switch {
	case err != nil:
		return nil // the next round asks again
	case !fenced && time.Since(r.fencedAt) < maintenanceInterval+r.timeout:
		r.log.Warn("the source accepts writes; fencing it again unless the cutover was undone")
		return errUnfenced
	case !fenced:
		_, err := r.readOpenTarget(ctx) // an abort may have lifted it
		return cmp.Or(err, read.bothWritable())
	case last && read.source.GetRevision() > final:
		return fmt.Errorf(`the source has accepted writes after revision %d, while its fence was lifted: `+
			`"holdfast standby lost" lists them`, final)
	}
	r.fencedAt = time.Now()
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

func (m *migrator) relayDue(ctx context.Context, leases map[int64]*relayed, up, all bool) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLeases)
	now := time.Now()
	for id, lease := range leases {
		if all || !lease.due.After(now) {
			group.Go(func() error { return m.relay(ctx, id, lease, up) })
		}
	}
	err := group.Wait()
	maps.DeleteFunc(leases, func(_ int64, lease *relayed) bool { return lease.ended })
	return err
}

// relay renews one lease on the target unless it is known to outlast the source's.
func (m *migrator) relay(ctx context.Context, id int64, lease *relayed, up bool) error {
	// The source is read first, so that a delay between the reads can only understate the target's TTL, which
	// errs toward renewing.
	promised := int64(math.MaxInt64)
	overdue := false
	if up {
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
