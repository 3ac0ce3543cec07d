// Package topology keeps the proxy's routing table in step with the consensus tier, and detects when
// the cluster has had no leader for too long.
package topology

import (
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// Config configures a Follower. New sets Keep and OnChange.
type Config = cluster.Config

// Follower is a cluster.Client with a routing table. It is safe for concurrent use.
type Follower struct {
	*cluster.Client
	// CrossZone counts the bytes that are exchanged with addresses that routing.Table.Remote reports.
	CrossZone prometheus.Counter

	log  *slog.Logger
	now  await.Value[moment]
	term await.Highest[uint64]
	// confirmed is the highest revision passed to Committed. rolledBack has capacity 1.
	confirmed  await.Highest[int64]
	rolledBack chan error

	mu     sync.Mutex
	own    timing.Model
	quorum quorumAlarm
	// overtaken maps endpoints to the time at which they stop counting as overtaken.
	overtaken map[string]time.Time
}

// moment pairs a table with the leadership that it shows.
type moment struct {
	table *routing.Table
	led   leadership
}

// New returns a Follower with an empty table.
func New(config Config) *Follower {
	f := &Follower{log: config.Log, quorum: quorumAlarm{lost: make(chan struct{})}, overtaken: map[string]time.Time{}, rolledBack: make(chan error, 1)}
	f.CrossZone = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "holdfast_proxy_cross_zone_bytes_total", Help: "Bytes of requests, responses and watch events exchanged with nodes and watch-hubs in other zones.",
	})
	table := &routing.Table{Own: config.Own, Zone: config.Announcement.GetZone(), LeaderlessSince: time.Now()}
	f.now.Store(moment{table, newLeadership().next(table)})
	config.Keep = func(address string) bool { return f.Table().Lists(address) }
	config.OnChange = func(*cluster.State) { f.update(func(*routing.Table) {}) }
	f.Client = cluster.New(config)
	return f
}

// Table returns the newest table. It never blocks.
func (f *Follower) Table() *routing.Table { return f.now.Load().table }

// Changed returns the newest table and a channel that is closed when there is a newer one.
func (f *Follower) Changed() (*routing.Table, <-chan struct{}) {
	now, changed := f.now.Watch()
	return now.table, changed
}

// ObserveLeaseMembership records a lease-service membership that a lease-service reported, if it is newer.
func (f *Follower) ObserveLeaseMembership(view *feedv1.View) {
	if view.GetEpoch() > f.Table().LeaseMembership.GetEpoch() {
		f.update(func(t *routing.Table) { t.LeaseMembership = routing.NewerLeaseMembership(t.LeaseMembership, view) })
	}
}

// RaiseTerm records a Raft term and returns the highest that the proxy has seen. Response headers carry that
// one, because clients such as Patroni abandon an endpoint whose term falls.
func (f *Follower) RaiseTerm(term uint64) uint64 { return f.term.Raise(term) }

// SawAuth records an auth version that came in an answer.
func (f *Follower) SawAuth(version api.AuthVersion) {
	if version > f.Table().AuthVersion {
		f.update(func(t *routing.Table) { t.AuthVersion = max(t.AuthVersion, version) })
	}
}

// SetElection sets the proxy's own election timeout, which applies unless the nodes report a longer one.
func (f *Follower) SetElection(timeout time.Duration) {
	f.update(func(*routing.Table) { f.own.Election = timeout })
}

// Timing returns the Timing of the newest table. It never blocks.
func (f *Follower) Timing() timing.Model { return f.Table().Timing }

// overtakenFor is how long a member that was overtaken gets no reads that another can answer.
const overtakenFor = 10 * timing.T

// Overtaken records that the node at the endpoint held a read that another member then answered.
func (f *Follower) Overtaken(endpoint string) {
	if !f.Table().Node(endpoint).Overtaken {
		hold := f.Timing().Of(overtakenFor)
		f.update(func(*routing.Table) { f.overtaken[endpoint] = time.Now().Add(hold) })
		time.AfterFunc(hold, func() { f.update(func(*routing.Table) {}) })
	}
}

// update publishes the table for the current state. change runs under f.mu, and may modify the new table.
func (f *Follower) update(change func(*routing.Table)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before, now := f.now.Load(), time.Now()
	state, _ := f.State()
	table := before.table.With(state, now)
	change(table)
	table.Timing = state.Timing.Max(f.own)
	maps.DeleteFunc(f.overtaken, func(_ string, until time.Time) bool { return !now.Before(until) })
	for i, n := range table.Nodes {
		_, table.Nodes[i].Overtaken = f.overtaken[n.Endpoint]
	}
	f.RaiseTerm(table.Term)
	f.now.Store(moment{table, before.led.next(table)})
	f.quorum.follow(table)
	if before.table.Leader != table.Leader {
		f.log.Info("leader changed", "leader", fmt.Sprintf("%x", table.Leader), "term", table.Term)
	}
}
