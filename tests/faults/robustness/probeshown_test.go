package robustness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/history"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

// A follower that commits early shows a change before the leader knows that it is committed. That lasts only for a
// moment, even during a fault. So when a probe is shown a revision, the end of a lease or the loss of a permission,
// all probes check at once that their processes agree.

// holdFor is how long a probe has a lease or a permission before it revokes it.
const holdFor = 2 * probeEvery

// crossCheck names a call that every endpoint gets once one of them has shown a change.
type crossCheck string

const (
	readOfRevision  crossCheck = "read of a shown revision"
	ttlOfEnded      crossCheck = "TimeToLive of an ended lease"
	renewalOfEnded  crossCheck = "keepalive of an ended lease"
	watchOfRevoked  crossCheck = "watch that loses its permission"
	readOfForbidden crossCheck = "read without permission"
)

// tally records the cross-checks of one kind at one endpoint. A check is decided once its response has been judged.
// During a fault, many get no such response.
type tally struct {
	started, decided int
	// decidedAt is the time of the latest decision, and lastErr the reason of the latest check without one.
	decidedAt time.Duration
	lastErr   error
}

func (t *tally) String() string {
	return fmt.Sprintf("%d of %d decided, the last at %v; last failure: %v", t.decided, t.started, t.decidedAt, t.lastErr)
}

// startCrossChecks makes an endpoint take the cross-checks, and starts the lease revokes that cause some of them.
func (p *probe) startCrossChecks(guest *grpc.ClientConn) {
	p.locked(func() {
		p.guest = guest
		p.tallies = map[crossCheck]*tally{
			readOfRevision: {}, ttlOfEnded: {}, renewalOfEnded: {}, watchOfRevoked: {}, readOfForbidden: {},
		}
	})
	p.repeat("revoke", p.revokeLease)
}

// atEndpoints starts a check at each endpoint that takes them, including the one that has shown the change. The check
// returns nil if it has judged a response. Each runs in its own goroutine, because it may hang until its timeout.
// m.mu must be held, and the caller must be one of m.running.
func (m *monitor) atEndpoints(kind crossCheck, check func(ctx context.Context, at *probe) error) {
	for _, at := range m.probes {
		count := at.tallies[kind]
		if count == nil {
			continue
		}
		count.started++
		m.running.Go(func() {
			ctx, cancel := context.WithTimeout(m.ctx, workload.OpTimeout*m.run.scale)
			defer cancel()
			err := check(ctx, at)
			m.locked(func() {
				if err != nil {
					count.lastErr = err
					return
				}
				count.decided++
				count.decidedAt = m.now
			})
		})
	}
}

// awaitCrossChecks waits until every running endpoint has had each check of leases and permissions decided after
// since, and reports the checks that are still missing after serviceBound. The cluster must have no fault.
func (m *monitor) awaitCrossChecks(since time.Duration) {
	if !m.early {
		return
	}
	due := []crossCheck{ttlOfEnded, renewalOfEnded}
	if m.run.authEnabled {
		due = append(due, watchOfRevoked, readOfForbidden)
	}
	deadline, running := m.time()+serviceBound, m.run.Running()
	var missing []string
	m.await(func() bool {
		missing = nil
		for name, p := range m.probes {
			if !p.endpoint || !slices.Contains(running, name) {
				continue
			}
			for _, kind := range due {
				if count := p.tallies[kind]; count.decidedAt <= since {
					missing = append(missing, fmt.Sprintf("%s has not been checked with a %s: %v; last errors %v",
						name, kind, count, p.failures))
				}
			}
		}
		return len(missing) == 0 || m.now >= deadline
	})
	for _, text := range missing {
		m.report(text)
	}
}

// logCrossChecks logs how many checks of each kind were decided. The monitor must have stopped.
func (m *monitor) logCrossChecks(t *testing.T) {
	t.Helper()
	started, decided := map[crossCheck]int{}, map[crossCheck]int{}
	for _, p := range m.probes {
		for kind, count := range p.tallies {
			started[kind] += count.started
			decided[kind] += count.decided
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(started)) {
		t.Logf("%s: %d of %d cross-checks got a response to judge", kind, decided[kind], started[kind])
	}
}

// showRevision notes a revision that a client has received, in an event or in any response. p.mu must be held.
func (p *probe) showRevision(revision int64) {
	if revision <= p.shown {
		return
	}
	p.shown = revision
	if len(p.outage.hungDisks()) == 0 { // the leader is then at most a round trip behind, and a read takes as long
		return
	}
	// get reports a stale result.
	p.atEndpoints(readOfRevision, func(ctx context.Context, at *probe) error { return at.get(ctx) })
}

// peek makes a serializable read.
func (p *probe) peek(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, workload.OpTimeout)
	defer cancel()
	got, err := p.client.Get(ctx, "probe/"+p.name, clientv3.WithSerializable())
	if err == nil {
		//nolint:contextcheck // the checks at other endpoints outlive this call
		p.locked(func() { p.showRevision(got.Header.Revision) })
	}
	return err
}

// showLeaseEnd checks that no endpoint finds or renews a lease that has ended. p.mu must be held.
func (p *probe) showLeaseEnd(id int64) {
	if id == 0 || p.ended[id] {
		return
	}
	p.ended[id] = true
	p.atEndpoints(ttlOfEnded, func(ctx context.Context, at *probe) error {
		got, err := at.client.TimeToLive(ctx, clientv3.LeaseID(id))
		if err == nil && got.TTL >= 0 {
			p.report(fmt.Sprintf("%s finds a lease that has ended: %x, as %s has shown", at.name, id, p.name))
		}
		return err
	})
	p.atEndpoints(renewalOfEnded, func(ctx context.Context, at *probe) error {
		_, err := at.client.KeepAliveOnce(ctx, clientv3.LeaseID(id))
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return nil
		}
		if err == nil {
			p.report(fmt.Sprintf("%s renews a lease that has ended: %x, as %s has shown", at.name, id, p.name))
		}
		return err
	})
}

// revokeLease grants a lease with a key, and revokes it a little later. The probes' watches see its end.
func (p *probe) revokeLease(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTTL*p.run.scale)
	defer cancel()
	l := &history.Lease{ID: rand.Int64N(1<<62) + 1, TTL: probeTTL * p.run.scale, GrantCall: p.run.Now()}
	l.Granted(history.Unknown, 0)
	p.run.AddLease(l)
	request := &pb.LeaseGrantRequest{ID: l.ID, TTL: int64(l.TTL / time.Second)}
	if _, err := pb.NewLeaseClient(p.client.ActiveConnection()).LeaseGrant(ctx, request); err != nil {
		return err
	}
	l.Granted(history.Done, l.TTL)
	if err := p.put(ctx, fmt.Sprintf("probe/%x", l.ID), l.ID); err != nil {
		return err
	}
	p.sleep(holdFor)
	l.Revoke(p.run.Now())
	if _, err := p.client.Revoke(ctx, clientv3.LeaseID(l.ID)); err != nil {
		return err
	}
	l.Revoked(p.run.Now())
	//nolint:contextcheck // the checks at other endpoints outlive this call
	p.locked(func() { p.showLeaseEnd(l.ID) })
	return nil
}

// revokePermission lets the guest read a new key, and revokes that a little later. The response shows the loss, and
// so does the end of the guest's watch at any endpoint. A key is used only once, so no late grant can undo the loss.
func (p *probe) revokePermission(ctx context.Context, admin *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 2*workload.OpTimeout*p.run.scale)
	defer cancel()
	key, begun := fmt.Sprintf("guest/%x", rand.Uint64()), p.time()
	if _, err := admin.RoleGrantPermission(ctx, guest, key, "", clientv3.PermissionType(clientv3.PermRead)); err != nil {
		return err
	}
	var revoking atomic.Bool
	//nolint:contextcheck // the checks at other endpoints outlive this call
	p.locked(func() {
		p.atEndpoints(watchOfRevoked, func(ctx context.Context, at *probe) error {
			if err := at.awaitWatchLoss(ctx, key); err != nil {
				return err
			}
			if !revoking.Load() {
				return errors.New("the watch lost its permission before the revocation")
			}
			p.locked(func() { at.showPermissionLoss(key, begun) }) //nolint:contextcheck // the reads outlive this check
			return nil
		})
	})
	p.sleep(holdFor)
	revoking.Store(true)
	if _, err := admin.RoleRevokePermission(ctx, guest, key, ""); err != nil {
		return err
	}
	//nolint:contextcheck // the checks at other endpoints outlive this call
	p.locked(func() { p.showPermissionLoss(key, begun) })
	return nil
}

// awaitWatchLoss watches a key as the guest. It returns nil if the watch began and then lost its permission.
func (p *probe) awaitWatchLoss(ctx context.Context, key string) error {
	stream, err := pb.NewWatchClient(p.guest).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: create}) // Recv returns the cause
	created, err := stream.Recv()
	if err != nil {
		return err
	}
	if created.Canceled {
		return fmt.Errorf("the watch was refused: %s", created.CancelReason)
	}
	last, err := stream.Recv()
	if errors.Is(err, rpctypes.ErrGRPCPermissionDenied) ||
		strings.Contains(last.GetCancelReason(), rpctypes.ErrPermissionDenied.Error()) {
		return nil
	}
	return cmp.Or(err, fmt.Errorf("the watch got an unexpected response: %v", last))
}

// showPermissionLoss checks that no endpoint lets the guest read a key, unless authentication has been disabled at
// some time since begun. p.mu must be held.
func (p *probe) showPermissionLoss(key string, begun time.Duration) {
	p.atEndpoints(readOfForbidden, func(ctx context.Context, at *probe) error {
		_, err := pb.NewKVClient(at.guest).Range(ctx, &pb.RangeRequest{Key: []byte(key)})
		if errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			return nil
		}
		if err != nil {
			return err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if begun <= p.authSince {
			return errors.New("authentication was disabled meanwhile")
		}
		p.report(fmt.Sprintf("%s honors a lost permission: for %s, as %s has shown", at.name, key, p.name))
		return nil
	})
}
