package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// faultRows returns the rows in which the leader falls ill, and those in which leadership must stay.
func faultRows() []row {
	sick := func(name, about string, disks bool, f fault) row {
		light := &lightLoad{}
		return row{
			name: "sick-" + name, about: "50 puts and 50 gets a second, watches and leases, while the leader " + about,
			clients: 1, connections: 2, place: besideTheLeader, threeOnly: true, slowSyncs: disks,
			prepare: light.prepare, load: light.load, steps: light.fallsIll(f),
		}
	}
	steady := func(name, about string, disks bool, then steps) row {
		light := &lightLoad{}
		return row{
			name: "steady-" + name, about: "leader changes in ten minutes in which " + about,
			clients: 1, connections: 6, threeOnly: true, onRequest: true, slowSyncs: disks,
			prepare: light.prepare, load: light.load, steps: then,
		}
	}
	distant := steady("distant", "the members are -distance apart", false, endures(noFault))
	distant.relayed, distant.distant = true, true
	saturated := steady("saturated", "1000 clients put as fast as they can", false, endures(noFault))
	saturated.clients, saturated.connections, saturated.prepare, saturated.load = 1000, 100, nil, saturating
	return []row{
		sick("disk", "takes -slow-sync for each sync", true, slowSyncs(1)),
		sick("cpu", "runs for -cpu-runs in each -cpu-period", false, starvedCPU),
		sick("network", "loses -loss-percent of its packets", false, lossyNetwork(1)),
		steady("slow-disks", "all members take -slow-sync for each sync", true, endures(slowSyncs(1))),
		steady("slow-cpus", "all members run for -cpu-runs in each -cpu-period", false, endures(starvedCPU)),
		steady("lossy", "all members lose a quarter of -loss-percent of their packets", false, endures(lossyNetwork(0.25))),
		steady("rare-slow-sync", "one sync in a thousand takes -slow-sync", true, endures(slowSyncs(1000))),
		steady("moved", "the member that an operator has chosen leads", false, afterMoveLeader),
		distant, saturated,
	}
}

// faultFigures are the results of the rows of faultRows.
type faultFigures struct {
	// RecoveryMs is the time from the start of the fault until puts, gets and watch events all stay within
	// twice their quiet p50. It is the duration of the fault if they never do.
	RecoveryMs float64 `json:"recovery_ms,omitempty"`
	// BadPercent is the share of them that failed or took more than badLatency.
	BadPercent    float64 `json:"bad_percent,omitempty"`
	LeasesLost    *int    `json:"leases_lost,omitempty"`
	LeaderChanges *int    `json:"leader_changes,omitempty"` // Raft terms that began
}

func (f faultFigures) describe() (text string) {
	if f.RecoveryMs > 0 || f.BadPercent > 0 {
		text = fmt.Sprintf("  slow for %.0f ms, %.0f%% bad,", f.RecoveryMs, f.BadPercent)
	}
	if f.LeasesLost != nil {
		text += fmt.Sprintf("  %d leases lost,", *f.LeasesLost)
	}
	if f.LeaderChanges != nil {
		text += fmt.Sprintf("  %d leader changes", *f.LeaderChanges)
	}
	return text
}

func countOf(n *int) float64 {
	if n == nil {
		return 0
	}
	return float64(*n)
}

// underFault measures for the duration while the named nodes have the fault, and counts the leader changes.
func (st *stage) underFault(ctx context.Context, f fault, names []string, duration time.Duration) error {
	before, err := st.term(ctx)
	if err := errors.Join(err, st.open()); err != nil {
		return err
	}
	lasting, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	if err := f(lasting, st, names); err != nil {
		return err
	}
	<-lasting.Done()
	if err := errors.Join(context.Cause(ctx), st.shut()); err != nil {
		return err
	}
	after, err := st.term(ctx)
	st.fault.LeaderChanges = new(int(after - before))
	return err
}

// term returns the Raft term of a node that clients use.
func (st *stage) term(ctx context.Context) (term uint64, err error) {
	err = await(ctx, func() error {
		status, err := st.nodes.ask(ctx, st.nodes.but(st.away)[0])
		term = status.GetRaftTerm()
		return err
	})
	return term, err
}

// fallsIll returns steps that take the quiet latencies during -warmup, and then give the leader the fault for -seconds.
func (l *lightLoad) fallsIll(f fault) steps {
	return func(ctx context.Context, st *stage) error {
		if err := pause(ctx, max(st.warmup, time.Second)); err != nil {
			return err
		}
		if leader, err := st.nodes.leader(ctx, st.nodes.names); err != nil || leader != st.away {
			return errors.Join(err, errors.New("the leader changed before the fault"))
		}
		if err := st.underFault(ctx, f, []string{st.away}, st.measured); err != nil {
			return err
		}
		lost, err := leasesLost(ctx, st.target, lightLeases)
		recovery, bad := l.judge(st.spans[0].before.at, st.measured)
		st.fault.RecoveryMs, st.fault.BadPercent, st.fault.LeasesLost = milliseconds(recovery), 100*bad, &lost
		return err
	}
}

// endures returns steps that give all nodes the fault for -steady-for.
func endures(f fault) steps {
	return func(ctx context.Context, st *stage) error {
		return st.underFault(ctx, f, st.nodes.names, st.faults.steady)
	}
}

func afterMoveLeader(ctx context.Context, st *stage) error {
	leader, err := st.nodes.leader(ctx, st.nodes.names)
	if err != nil {
		return err
	}
	if err := moveLeader(ctx, st.nodes, st.admin(leader), leader, st.nodes.but(leader)[0]); err != nil {
		return err
	}
	return endures(noFault)(ctx, st)
}

// moveLeader asks the leader, at conn, to hand over to the node named to, and waits until all nodes agree on a leader.
func moveLeader(ctx context.Context, n nodes, conn *grpc.ClientConn, leader, to string) error {
	next, err := n.ask(ctx, to)
	if err != nil || leader == to {
		return err
	}
	if _, err := pb.NewMaintenanceClient(conn).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: next.GetHeader().GetMemberId()}); err != nil {
		return err
	}
	_, err = n.leader(ctx, n.names)
	return err
}

// saturating is a closed loop of puts that outlasts errors, with compactions to stay within the quota.
func saturating(ctx context.Context, t *target, clients int, m *meter) error {
	var compacting errgroup.Group
	compacting.Go(func() error {
		return periodically(ctx, 5*time.Second, func(ctx context.Context) error {
			kv := pb.NewKVClient(t.conn(0))
			if now, err := kv.Range(ctx, &pb.RangeRequest{Key: keyAt(0)}); err == nil {
				_, _ = kv.Compact(ctx, &pb.CompactionRequest{Revision: now.GetHeader().GetRevision()}) // the next one makes up for it
			}
			return nil
		})
	})
	for ctx.Err() == nil {
		m.failed(retryingPuts(ctx, t, clients, m))
	}
	return compacting.Wait()
}
