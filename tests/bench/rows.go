package main

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"
)

// row is one benchmark workload.
type row struct {
	name, about string
	base        string // the row with the same load and no background activity, if any
	nodes       int
	proxies     int // if set, only the split system runs the row, with so many proxies
	clients     int
	connections int
	prepare     func(ctx context.Context, t *target) error // runs before the load; may be nil
	load        load
	steps       steps                     // runs alongside the load; nil means once
	place       placement                 // which endpoints the clients use
	args        []string                  // flags for every node, the same on all systems
	ownArgs     []string                  // more flags for every Holdfast node
	proxyArgs   func(dir string) []string // flags for each Holdfast process that serves clients, given a directory for it; may be nil
	memberEnv   []string                  // variables for standalone members, which alone run such a row
	identity    identity                  // turns on TLS and authentication unless it is anonymous
	tmpfs       bool                      // store the data on a tmpfs
	slowSyncs   bool                      // the steps can delay the nodes' syncs
	ownVolumes  bool                      // each node has an ext4 volume, whose syncs take cheapSync longer
	relayed     bool                      // the processes reach each other through relays
	roundTrip   time.Duration             // between the sites of a relayed row; see siteOf
	distant     bool                      // the nodes' peer ports are -distance away
	threeOnly   bool                      // has no single-node variant
	freshPeak   bool                      // reset peak memory when measurement starts
	starts      bool                      // the load signals when its setup is done
	compose     bool                      // also run behind Compose's load balancer
	floor       bool                      // also run on the bare gRPC server
	onRequest   bool                      // takes too long to run with all rows
	recorded    bool                      // needs -recording
	replica     bool                      // the split system has a read replica
	traced      bool                      // the current build exports traces
	shipped     bool                      // only compose runs the row, and a real Jaeger collects its traces
	limited     bool                      // the result is the least memory limit under which the row succeeds
	oursOnly    bool                      // exceeds etcd's capacity
	firstStart  bool                      // measures the start of a new cluster instead of a load
	sameOnEtcd  bool                      // differs from its base only by ownArgs
}

// oneNode is the name suffix of single-node rows.
const oneNode = "-one"

// rows returns all rows. Each has a three-node variant, and most a single-node one. Puts use the
// connection counts of etcd's published benchmarks; other rows put many clients on each connection,
// as applications do.
func rows() []row {
	puts := closedLoop(putAnyKey)
	three := []row{
		{
			name: "put-1", about: "puts of 256 bytes, one client, at the leader (split: a proxy)", clients: 1, connections: 1,
			place: atLeader, load: puts,
		},
		{
			name: "put-1-tmpfs", about: "the same, with the servers' data on a tmpfs, so that the disk is not the bottleneck", clients: 1, connections: 1,
			place: atLeader, tmpfs: true, load: puts,
		},
		{name: "put-100", about: "puts of 256 bytes, 100 clients", clients: 100, connections: 20, load: puts},
		{
			name: "put-1000", about: "puts of 256 bytes, 1000 clients", clients: 1000, connections: 100,
			load: puts, compose: true,
		},
		{
			name: "range-1000", about: "linearizable reads of single keys, 1000 clients", clients: 1000, connections: 20,
			prepare: fill, load: closedLoop(rangeAnyKey(false)), compose: true,
		},
		{
			name: "range-serializable-1000", about: "serializable reads of single keys, 1000 clients", clients: 1000, connections: 20,
			prepare: fill, load: closedLoop(rangeAnyKey(true)),
		},
		{name: "txn-1000", about: "transactions of a compare and a put, 1000 clients", clients: 1000, connections: 20, load: closedLoop(comparePut)},
		{name: "mixed", about: "etcd's txn-mixed: puts and ranges in transactions, 1000 clients", clients: 1000, connections: 20, load: closedLoop(mixed)},
		{name: "lease-1000", about: "a grant and a revoke, 1000 clients", clients: 1000, connections: 20, load: closedLoop(grantRevoke)},
		{name: "keepalive-1000", about: "renewals, 1000 clients with a lease and a stream each", clients: 1000, connections: 20, load: keepAlives},
	}
	three = append(three, watchRows()...)
	three = append(append(three, hugePutRow()), replicaRows()...)
	three = append(append(three, trafficRows()...), replayRows()...)
	for _, r := range []struct {
		name, about string
		load        load
	}{
		{"put-history", "puts of 256 bytes, 20 clients, over 50,000 revisions", puts},
		{"put-compact", "the same, while everything is compacted repeatedly", beside(puts, compactAll)},
		{"put-defragment", "the same, while each node is defragmented repeatedly", beside(puts, defragmentAll)},
		{"put-snapshot", "the same, while each endpoint in turn streams a snapshot", beside(puts, saveAll)},
	} {
		three = append(three, row{name: r.name, about: r.about, clients: 20, connections: 20, prepare: history, load: r.load})
	}
	three = append(three, millionRows()...)
	three = append(three,
		row{
			name: "put-catchup", clients: 100, connections: 20, prepare: history, load: puts, steps: catchUp,
			about: "puts of 256 bytes, 100 clients, over 50,000 revisions, while a restarted follower receives a snapshot; " +
				"measured until it has caught up, with short logs and no clients on that follower",
			place: besideAMember, args: shortLogs(), threeOnly: true,
		},
		row{
			name: "failover", clients: 1, connections: len(nodeNames()), load: retrying, steps: failovers, threeOnly: true,
			about: "one client that writes and retries continuously while the leader is killed repeatedly; " +
				"gap_ms is the longest time between two acknowledged writes",
		})
	three = append(three, cutoverRow(), largeRow(), heldRow(), devStartRow())
	three = append(three, standbyRows()...)
	three = append(three, faultRows()...)
	three = append(append(three, farRows()...), thinRows()...)
	three = append(three, loneRows()...)
	three = append(three, lightRows()...)
	three = append(three, kubectlRows()...)
	three = append(three, cheapDiskRows()...)
	three = append(three, replaceRows()...)
	three = slices.Concat(three, leaseRows(), leaderChangeRows(), sessionRows())
	three = append(append(three, backupRows()...), undoRows()...)
	three = append(three, secureRows()...)
	three = append(three, jsonRows()...)
	three = append(three, scalingRows()...)
	three = append(append(three, usageRows()...), memoryRows()...)
	three = append(three, tracingRows()...)
	all := make([]row, 0, 2*len(three))
	for _, r := range three {
		r.nodes = 3
		all = append(all, r)
	}
	for _, r := range three {
		if r.threeOnly {
			continue
		}
		r.name, r.about, r.nodes = r.name+oneNode, r.about+"; one node", 1
		all = append(all, r)
	}
	return append(all, featureRows()...)
}

// chooseRows returns the rows whose names match. A pattern that matches everything leaves out those that run on request.
func chooseRows(name *regexp.Regexp) []row {
	return slices.DeleteFunc(rows(), func(r row) bool { return !name.MatchString(r.name) || r.onRequest && name.MatchString("") })
}

// trial is one scheduled measurement.
type trial struct {
	row    row
	system string
	run    int // from 1
}

// trials orders the measurements. Machine speed drifts within minutes, so compared measurements are
// adjacent: a row and its base alternate fastest, then the systems, then the runs. etcd does not
// run a row that is the same for it as a chosen base.
func trials(chosen []row, systems []string, runs int) []trial {
	var all []trial
	for _, family := range families(chosen) {
		for run := 1; run <= runs; run++ {
			for _, system := range family[0].systems(systems) {
				for _, r := range family {
					if r.skips(system) {
						continue
					}
					if system != etcd || !r.sameOnEtcd || family[0].name != r.base {
						all = append(all, trial{r, system, run})
					}
				}
			}
		}
	}
	return all
}

// skips reports whether the row leaves out a system that runs its base.
func (r row) skips(system string) bool {
	switch {
	case r.shipped:
		return system != compose
	case r.memberEnv != nil:
		return system != standalone
	}
	return system == compose && !r.compose || system == etcd && r.traced
}

// families groups each base row with the rows that refer to it.
func families(rows []row) [][]row {
	var all [][]row
	place := map[string]int{}
	for _, r := range rows {
		name := cmp.Or(r.base, r.name)
		if _, ok := place[name]; !ok {
			place[name], all = len(all), append(all, nil)
		}
		all[place[name]] = append(all[place[name]], r)
	}
	return all
}

// systems returns those of the named systems that can run the row, in the order of systemNames.
func (r row) systems(named []string) []string {
	names := systemNames()
	if r.compose {
		names = append(names, compose)
	}
	if r.floor {
		names = append(names, floor)
	}
	return slices.DeleteFunc(names, func(name string) bool {
		sys, err := systemNamed(name)
		return err != nil || r.oursOnly && name == etcd || !slices.Contains(named, name) || !slices.Contains(sys.nodes, r.nodes) ||
			strings.HasSuffix(r.name, oneNode) != (r.nodes == 1) || r.proxies > 0 && name != split ||
			r.firstStart && name == split
	})
}
