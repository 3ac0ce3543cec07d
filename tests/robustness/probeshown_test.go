package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/history"
	"github.com/holdfastdb/holdfast/tests/workload"
)

// A follower that commits early shows a change before the leader knows that it is committed. That lasts only for a
// moment, even during a fault. So when a probe is shown a revision, the end of a lease or the loss of a permission,
// the other probes check at once that their processes agree.

// holdFor is how long a probe has a lease or a permission before it revokes it.
const holdFor = 2 * probeEvery

// crossCheck makes a call at another endpoint than the one that has shown something.
type crossCheck func(ctx context.Context, other *probe)

// startCrossChecks lets an endpoint take the checks of the others. They run concurrently, because they may hang.
func (p *probe) startCrossChecks() {
	const queued = 256
	checks := make(chan crossCheck, queued)
	p.locked(func() { p.crossChecks = checks })
	p.running.Go(func() {
		for {
			select {
			case check := <-checks:
				p.running.Go(func() {
					ctx, cancel := context.WithTimeout(p.ctx, workload.OpTimeout*p.run.scale)
					defer cancel()
					check(ctx, p)
				})
			case <-p.ctx.Done():
				return
			}
		}
	})
}

// atOthers starts a check at each other endpoint that takes them. p.mu must be held.
func (p *probe) atOthers(check crossCheck) {
	for _, other := range p.probes {
		if other == p {
			continue
		}
		select {
		case other.crossChecks <- check:
		default:
		}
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
	p.atOthers(func(ctx context.Context, other *probe) { _ = other.get(ctx) }) // get reports a stale result
}

// peek makes a serializable read.
func (p *probe) peek(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, workload.OpTimeout)
	defer cancel()
	got, err := p.client.Get(ctx, "probe/"+p.name, clientv3.WithSerializable())
	if err == nil {
		p.locked(func() { p.showRevision(got.Header.Revision) })
	}
	return err
}

// showLeaseEnd checks that no other endpoint finds or renews a lease that has ended. p.mu must be held.
func (p *probe) showLeaseEnd(id int64) {
	if id == 0 || p.ended[id] {
		return
	}
	p.ended[id] = true
	p.atOthers(func(ctx context.Context, other *probe) {
		got, err := other.client.TimeToLive(ctx, clientv3.LeaseID(id))
		if err == nil && got.TTL >= 0 {
			p.report(fmt.Sprintf("%s finds a lease that has ended: %x, as %s has shown", other.name, id, p.name))
		}
	})
	p.atOthers(func(ctx context.Context, other *probe) {
		if _, err := other.client.KeepAliveOnce(ctx, clientv3.LeaseID(id)); err == nil {
			p.report(fmt.Sprintf("%s renews a lease that has ended: %x, as %s has shown", other.name, id, p.name))
		}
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
	p.locked(func() {
		p.atOthers(func(ctx context.Context, other *probe) {
			if other.losesWatch(ctx, key) && revoking.Load() {
				p.locked(func() { other.showPermissionLoss(key, begun) })
			}
		})
	})
	p.sleep(holdFor)
	revoking.Store(true)
	if _, err := admin.RoleRevokePermission(ctx, guest, key, ""); err != nil {
		return err
	}
	p.locked(func() { p.showPermissionLoss(key, begun) })
	return nil
}

// losesWatch watches a key as the guest, and reports whether the watch began and then lost its permission.
func (p *probe) losesWatch(ctx context.Context, key string) bool {
	stream, err := pb.NewWatchClient(p.guest).Watch(ctx)
	if err != nil {
		return false
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: create}) // Recv returns the cause
	if created, err := stream.Recv(); err != nil || created.Canceled {
		return false
	}
	last, err := stream.Recv()
	return errors.Is(err, rpctypes.ErrGRPCPermissionDenied) ||
		strings.Contains(last.GetCancelReason(), rpctypes.ErrPermissionDenied.Error())
}

// showPermissionLoss checks that no other endpoint lets the guest read a key, unless authentication has been disabled
// at some time since begun. p.mu must be held.
func (p *probe) showPermissionLoss(key string, begun time.Duration) {
	p.atOthers(func(ctx context.Context, other *probe) {
		_, err := pb.NewKVClient(other.guest).Range(ctx, &pb.RangeRequest{Key: []byte(key)})
		p.locked(func() {
			if err == nil && begun > p.authSince {
				p.report(fmt.Sprintf("%s honors a lost permission: for %s, as %s has shown", other.name, key, p.name))
			}
		})
	})
}
