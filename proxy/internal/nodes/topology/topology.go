// Package topology keeps the proxy's routing table in step with the consensus tier, and detects when
// the cluster has had no leader for too long.
package topology

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/services/access"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// Config configures a Follower. New sets Keep and OnChange.
type Config = cluster.Config

// Follower is a cluster.Client with a routing table. It is safe for concurrent use.
type Follower struct {
	*cluster.Client
	// CrossZone counts the bytes that are exchanged with addresses that routing.Table.Remote reports.
	CrossZone prometheus.Counter

	log  *slog.Logger
	now  atomic.Pointer[moment]
	term atomic.Uint64 // the highest seen
	// confirmed is the highest revision of a read barrier. rolledBack has capacity 1.
	confirmed  atomic.Int64
	rolledBack chan error

	mu sync.Mutex
	// leaderless is the time since which no leader has been known, or zero while there is one.
	leaderless time.Time
}

// moment pairs a table with a channel that is closed when the table is replaced.
type moment struct {
	table   *routing.Table
	changed chan struct{}
}

// New returns a Follower with an empty table.
func New(config Config) *Follower {
	f := &Follower{log: config.Log, leaderless: time.Now(), rolledBack: make(chan error, 1)}
	f.CrossZone = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "holdfast_proxy_cross_zone_bytes_total", Help: "Bytes of requests, responses and watch events exchanged with nodes and watch-hubs in other zones.",
	})
	f.now.Store(&moment{&routing.Table{Own: config.Own, Zone: config.Announcement.GetZone()}, make(chan struct{})})
	config.Keep = func(address string) bool { return f.Table().Lists(address) }
	config.OnChange = func(*cluster.State) { f.update(nil, 0) }
	f.Client = cluster.New(config)
	return f
}

// Table returns the newest table. It never blocks.
func (f *Follower) Table() *routing.Table { return f.now.Load().table }

// Changed returns the newest table and a channel that is closed when there is a newer one.
func (f *Follower) Changed() (*routing.Table, <-chan struct{}) {
	now := f.now.Load()
	return now.table, now.changed
}

// LeaderlessFor returns how long no leader has been known; 0 while there is one.
func (f *Follower) LeaderlessFor() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leaderless.IsZero() {
		return 0
	}
	return max(time.Since(f.leaderless), 1)
}

// Viewed records a lease-service membership that a lease-service reported, if it is newer.
func (f *Follower) Viewed(view *feedv1.View) {
	if view.GetEpoch() > f.Table().View.GetEpoch() {
		f.update(view, 0)
	}
}

// RaiseTerm records a Raft term and returns the highest that the proxy has seen. Response headers carry that
// one, because clients such as Patroni abandon an endpoint whose term falls.
func (f *Follower) RaiseTerm(term uint64) uint64 {
	for {
		if highest := f.term.Load(); highest >= term || f.term.CompareAndSwap(highest, term) {
			return max(highest, term)
		}
	}
}

// SawAuth records an auth version that came in an answer.
func (f *Follower) SawAuth(version access.Version) {
	if version > f.Table().AuthVersion {
		f.update(nil, version)
	}
}

// update publishes the table for the current state, the newest lease-service membership and the highest auth
// version. view may be nil.
func (f *Follower) update(view *feedv1.View, auth access.Version) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.now.Load()
	state, _ := f.State()
	view = routing.NewerView(before.table.View, view)
	for _, report := range state.Reports {
		view = routing.NewerView(view, report.GetView())
		auth = max(auth, access.Version(report.GetAuthVersion()))
	}
	table := routing.NewTable(state, before.table.Own, view)
	table.Place(before.table.Zone)
	table.AuthVersion = max(before.table.AuthVersion, auth)
	f.RaiseTerm(table.Term)
	f.now.Store(&moment{table, make(chan struct{})})
	switch {
	case table.HasLeader():
		f.leaderless = time.Time{}
	case f.leaderless.IsZero():
		f.leaderless = time.Now()
	}
	if before.table.Leader != table.Leader {
		f.log.Info("leader changed", "leader", fmt.Sprintf("%x", table.Leader), "term", table.Term)
	}
	close(before.changed)
}
