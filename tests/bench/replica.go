package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// replicaRows returns the rows that show how much of the voters' CPU time a read replica saves.
func replicaRows() []row {
	const clients = 8
	part := func(n int32) resource {
		return resource{fmt.Sprintf("/registry/kind-%d/", n%clients), 2000, pods.bytes}
	}
	var next atomic.Int32
	without := row{
		name: "list-distinct", about: "8 clients that each list their own 10 MB", clients: clients, connections: clients, threeOnly: true,
		load: closedLoop(func(conn *grpc.ClientConn, random *rand.Rand) call { return listing(part(next.Add(1)))(conn, random) }),
		prepare: func(ctx context.Context, t *target) (err error) {
			for n := int32(0); n < clients && err == nil; n++ {
				err = part(n).create(ctx, t)
			}
			return err
		},
	}
	with := without
	with.name, with.base, with.replica = "list-distinct-replica", without.name, true
	with.about = "the same with a read replica in the split system; nodes us/op counts only the voters"
	return []row{without, with}
}

// addReplica adds a read replica to the split system. It takes the place and the ports of the second
// lease-service, which is idle in these rows.
func addReplica(layout runner.Layout, data string, ports runner.PortPlan) {
	const replaced, nodes, services = "lease2", 1, 2
	for i := range layout.Tiers[nodes] {
		voter := &layout.Tiers[nodes][i]
		voter.Args = append(slices.Clip(voter.Args), "--auto-membership")
	}
	for i := range layout.Tiers[services] {
		if p, voter := &layout.Tiers[services][i], layout.Tiers[nodes][0]; p.Name == replaced {
			peer := fmt.Sprintf("http://%s:%d", host, ports[replaced].Peer)
			p.Name, p.Path, p.Args = "replica", voter.Path, append(slices.Clip(voter.Args),
				"--replica", "--name", "replica", "--data-dir", filepath.Join(data, "replica"), "--listen-admin-urls=",
				"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
				"--listen-metrics-urls", fmt.Sprintf("http://%s:%d", host, ports[replaced].Metrics))
		}
	}
}
