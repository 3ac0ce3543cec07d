package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/history"
)

const (
	// probeLeases is enough leases for each endpoint that every owner very likely has one.
	probeLeases = 6
	// probeTTL leaves a keepalive its 0.8 s even if each tick almost counts as stalled.
	probeTTL = 4 * time.Second
)

// keptLease is a lease that a probe renews through its endpoint.
type keptLease struct {
	*history.Lease
	holder  *probe
	renewed time.Duration
}

// kept returns the probe's leases. p.mu must be held.
func (p *probe) kept() (list []*keptLease) {
	for _, l := range p.leases {
		if l.holder == p {
			list = append(list, l)
		}
	}
	return list
}

// grant replaces the leases that have ended. Each gets a key, so that any probe's watch sees its end.
func (p *probe) grant(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTTL*p.run.scale/2) // a later response leaves no time to renew
	defer cancel()
	ttl, missing := probeTTL*p.run.scale, 0
	p.locked(func() { missing = probeLeases - len(p.kept()) })
	for range missing {
		l := &keptLease{&history.Lease{ID: rand.Int64N(1<<62) + 1, TTL: ttl, GrantCall: p.run.Now()}, p, p.time()}
		l.Granted(history.Unknown, 0)
		p.run.AddLease(l.Lease)
		request := &pb.LeaseGrantRequest{ID: l.ID, TTL: int64(ttl / time.Second)}
		if _, err := pb.NewLeaseClient(p.client.ActiveConnection()).LeaseGrant(ctx, request); err != nil {
			return err
		}
		l.Granted(history.Done, ttl)
		p.locked(func() { p.leases[l.ID] = l })
		if err := p.put(ctx, fmt.Sprintf("probe/%x", l.ID), l.ID); err != nil {
			return err
		}
	}
	return nil
}

// renew keeps the leases alive until its stream ends. Like clientv3, it does not wait for the responses.
func (p *probe) renew(ctx context.Context) error {
	stream, err := pb.NewLeaseClient(p.client.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil { // the process is restarting
		p.locked(func() { p.excused = p.now })
		return err
	}
	p.running.Go(func() {
		for ; ctx.Err() == nil; p.sleep(probeEvery) {
			var kept []*keptLease
			p.locked(func() { kept = p.kept() })
			for _, l := range kept {
				_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: l.ID}) // Recv returns the cause
			}
		}
	})
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		p.locked(func() {
			if response.TTL <= 0 {
				p.leaseEnded(response.ID)
			} else if l := p.leases[response.ID]; l != nil {
				l.renewed = p.now
			}
		})
	}
}

// leaseEnded reports a probe's lease as lost, unless its endpoint lacked a quorum or the machine stalled
// since just before its last renewal. m.mu must be held.
func (m *monitor) leaseEnded(id int64) {
	l := m.leases[id]
	if l == nil {
		return
	}
	delete(m.leases, id)
	m.running.Go(func() {
		m.sleep(probeEvery + tick) // a stall is known only after it has ended
		m.locked(func() {
			if l.holder.excused < l.renewed-probeEvery {
				m.report(fmt.Sprintf("%s lost a renewed lease: %x, last acknowledged %v ago; last errors %v",
					l.holder.name, id, m.now-l.renewed, l.holder.failures))
			}
		})
	})
}
