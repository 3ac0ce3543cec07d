package main

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// changeLeases is the number of leases in the rows that change the leader.
	changeLeases = 100_000
	// changeLeaseSeconds is their TTL, which outlasts a run.
	changeLeaseSeconds = 3600
	// leaderChanges is the number of changes in a run, and leaderChangeTime the measured time after each.
	leaderChanges    = 3
	leaderChangeTime = 6 * time.Second
)

// leaderChangeRows returns the rows that measure how long a change of leader delays keepalives.
func leaderChangeRows() (rows []row) {
	for _, r := range []struct {
		name, about string
		kill        bool
	}{
		{"lease-leader-killed", "the leader is killed", true},
		{"lease-leader-moved", "an operator moves the leadership", false},
	} {
		c := &leaderChange{kill: r.kill}
		rows = append(rows, row{
			name: r.name, clients: 40, connections: len(nodeNames()), prepare: c.grant, load: c.load, steps: c.steps,
			threeOnly: true, onRequest: true,
			about: "40 clients renew 100,000 leases in turn while " + r.about +
				"; gap_ms is the longest time without a response",
		})
	}
	return rows
}

// leaderChange is the state of one run of such a row.
type leaderChange struct {
	renewals takeover
	kill     bool
}

func (*leaderChange) grant(ctx context.Context, t *target) error {
	const clients = 1000
	return grantMany(ctx, t, clients, changeLeases, func() int64 { return changeLeaseSeconds }, &meter{})
}

func (c *leaderChange) load(ctx context.Context, t *target, clients int, m *meter) error {
	group, calling := errgroup.WithContext(context.WithoutCancel(ctx))
	for client := range clients {
		share := int64(changeLeases / clients)
		lease := func(renewed int64) int64 { return int64(client)*share + renewed%share + 1 }
		group.Go(func() error { return c.renewals.renew(ctx, calling, t, client, lease, m) })
	}
	return group.Wait()
}

func (c *leaderChange) steps(ctx context.Context, st *stage) error {
	for range leaderChanges {
		if err := c.once(ctx, st); err != nil {
			return err
		}
	}
	return nil
}

func (c *leaderChange) once(ctx context.Context, st *stage) error {
	if err := pause(ctx, st.warmup+loneSettle); err != nil {
		return err
	}
	leader, err := st.nodes.leader(ctx, st.nodes.names)
	if err != nil {
		return err
	}
	c.renewals.longest.Store(0)
	if err := st.open(); err != nil {
		return err
	}
	if c.kill {
		err = st.nodes.kill(ctx, leader)
	} else {
		err = moveLeader(ctx, st.nodes, st.admin(leader), leader, st.nodes.but(leader)[0])
	}
	if err != nil {
		return err
	}
	if err := errors.Join(pause(ctx, leaderChangeTime), st.shut()); err != nil {
		return err
	}
	st.gaps = append(st.gaps, time.Duration(c.renewals.longest.Load()))
	if c.kill {
		return st.nodes.start(ctx, leader)
	}
	return nil
}
