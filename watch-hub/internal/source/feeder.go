package source

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/feed"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

const (
	// silenceMax is three publisher heartbeat intervals plus a margin, or the time to repeat a lost packet.
	silenceMax = timing.T * 35 / 100
	// probeEvery is the interval between requests for the nodes' head revisions.
	probeEvery = time.Second
)

// FeederConfig configures a Feeder.
type FeederConfig struct {
	Name      string
	ClusterID uint64
	// Bus may be nil.
	Bus      bus.Bus
	Nodes    *Nodes
	Topology *cluster.Client
	// Own is the address of the node in this process, or empty. The Feeder then follows no other node, because
	// Raft brings the same changes. While that node lags, proxies move their watches to other hubs.
	Own string
	// Receive is called with each message from any source. The header is nil unless the message
	// came from the bus. It may block.
	Receive func(m *feedv1.Message, header bus.Header)
	// Know is called with a revision that a node has applied. It may block.
	Know func(head int64)
	// Gap is called when messages from a source may have been lost.
	Gap func(cause string)
	Log *slog.Logger
}

// Feeder follows the change feed, and probes the nodes for their revisions. Create one with NewFeeder.
type Feeder struct {
	config   FeederConfig
	follower *feed.Follower
	// received is the highest head revision in any message, and probed the highest that a probe has returned.
	received, probed await.Highest[int64]

	mu sync.Mutex
	// reached is the result of Reached.
	reached time.Time
}

// NewFeeder returns a Feeder.
func NewFeeder(config FeederConfig) *Feeder {
	f := &Feeder{config: config, reached: time.Now()}
	f.follower = feed.NewFollower(feed.Config{
		Cluster: config.Topology, Bus: config.Bus, Silence: silenceMax,
		Position: func(m *feedv1.Message) uint64 { return uint64(m.GetHeadRevision()) },
		Known:    func() uint64 { return uint64(f.probed.Load()) },
		Nodes:    f.candidates, Dial: config.Nodes.dial,
		Request: func() *consensusv1.FeedRequest { return &consensusv1.FeedRequest{Name: config.Name} },
		Receive: f.receive, Gap: config.Gap, Log: config.Log,
	})
	return f
}

// Run follows the feed until ctx is done. It returns an error if it cannot subscribe to the bus.
func (f *Feeder) Run(ctx context.Context) error {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probing.Go(func() { f.probe(ctx) })
	return f.follower.Run(ctx, bus.ChangesSubject(f.config.ClusterID))
}

// BusLink is feed.Follower.BusLink.
func (f *Feeder) BusLink() *consensusv1.BusLink { return f.follower.BusLink() }

func (f *Feeder) receive(m *feedv1.Message, header bus.Header) {
	f.received.Raise(m.GetHeadRevision())
	if own := f.config.Own; own != "" {
		if state, _ := f.config.Topology.State(); state.Member(m.GetPublisher()).Address == own {
			f.config.Nodes.has(own, m.GetHeadRevision()) // before a gap that m reveals is fetched
		}
	}
	f.config.Receive(m, header)
}

// candidates returns the nodes in the order to follow them: the leader first if it is reachable, then those that
// are current, and late at the end unless it is the leader.
func (f *Feeder) candidates(late string) (nodes []string) {
	table := f.config.Nodes.table()
	query := routing.Query{Class: routing.Changes, Hint: table.Leader, Revision: f.probed.Load()}
	if late != "" && (!table.HasLeader() || table.Node(late).ID != table.Leader) {
		query.Fail(late)
	}
	return slices.DeleteFunc(f.config.Nodes.rank(table, query), func(node string) bool { return !f.follows(node) })
}

// follows reports whether the hub keeps up with that node's changes.
func (f *Feeder) follows(node string) bool {
	state, _ := f.config.Topology.State()
	return node == f.config.Own || !slices.ContainsFunc(state.Endpoints, func(e cluster.Endpoint) bool { return e.Address == f.config.Own })
}
