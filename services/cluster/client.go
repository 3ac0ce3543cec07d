package cluster

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
)

// Config configures a Client. Log is required.
type Config struct {
	// Endpoints are peer URLs or host:port of consensus nodes, in order of preference.
	Endpoints []string
	// Own is the address of the node in this process, or empty.
	Own string
	// Announcement identifies the service to the nodes.
	Announcement *consensusv1.Announcement
	// Health, if set, is polled for the lag and the problem that `holdfast status` shows.
	Health func() (lag uint64, problem error)
	// Details, if set, adds what is specific to the service to each result of Health.
	Details func(*consensusv1.ServiceHealth)
	// Dial connects to a config.DialAddress without waiting. If nil, the Client dials through Network and
	// receives long messages into Buffers. Network and Buffers may be nil.
	Dial    func(address string) (Conn, error)
	Network *network.Network
	Buffers *codec.Pool
	// Keep, if set, reports whether the service uses an address that is not a node's. The Client
	// closes other connections in its Pool once they fail; gRPC would redial them forever.
	Keep func(address string) bool
	// OnChange, if set, is called with each new State, in order and one call at a time. It must not
	// block.
	OnChange func(*State)
	Log      *slog.Logger
}

// Client tracks the members, leader and reachability of the consensus nodes. It is safe for concurrent use.
type Client struct {
	config    Config
	pool      *Pool
	replaced  chan struct{} // capacity 1; signals that the service's generation has ended
	announcer *announcer
	// refused, of capacity 1, has the reason why the service must not start. restricts is set once it has passed
	// that check; see checkRestrictions.
	refused   chan error
	restricts atomic.Bool

	mu    sync.Mutex // serializes updates of state
	state await.Value[*State]
}

// New returns a Client. It connects to no node until Run is called.
func New(config Config) *Client {
	c := &Client{config: config, replaced: make(chan struct{}, 1), announcer: newAnnouncer(config.Announcement)}
	c.refused = make(chan error, 1)
	c.pool = NewPool(c.Dial)
	c.state.Store(NewState(config.Endpoints, config.Own))
	return c
}

// State returns the current State and a channel that is closed when it is replaced. It never blocks.
func (c *Client) State() (*State, <-chan struct{}) { return c.state.Watch() }

// Timing returns the Timing of the current State. It never blocks.
func (c *Client) Timing() timing.Model {
	state, _ := c.State()
	return state.Timing
}

// Pool returns the connections that the Client shares with its service. Close it after the Client
// has stopped.
func (c *Client) Pool() *Pool { return c.pool }

// Dial opens a connection outside the Pool, without waiting. The caller closes it.
func (c *Client) Dial(address string) (conn Conn, err error) {
	if c.config.Dial != nil {
		conn, err = c.config.Dial(address)
	} else {
		state, _ := c.State()
		conn, err = c.config.Network.DialWithProof(
			grpcclient.Config{Payloads: c.config.Buffers, Timing: state.Timing}, state.withAlternatives(address)...)
	}
	if remote, ok := conn.(networkConn); ok && err == nil {
		return generationConn{remote, c, address}, nil
	}
	return conn, err
}

// Drain announces that the service takes no new work and is shutting down. It does not wait.
func (c *Client) Drain() {
	c.announcer.update(func(a *consensusv1.Announcement) { a.Draining = true })
}

// Parts returns the parts that run the Client. They fail with generation.ErrClusterRecreated if
// another generation replaces the service's, and with an error of kind failure.Config if the service would
// leave a way around a restriction of clients. They announce a clean shutdown when they stop.
func (c *Client) Parts() []lifecycle.Part {
	return []lifecycle.Part{
		{Name: "open ports", Run: func(ctx context.Context) error {
			return c.config.Network.Guard().StopIfExposed(ctx, nil)
		}},
		{Name: "other processes", Run: func(ctx context.Context) error {
			select {
			case err := <-c.refused:
				return err
			case <-ctx.Done():
				return nil
			}
		}},
		{Name: "lineage", Run: func(ctx context.Context) error {
			select {
			case <-c.replaced:
				return generation.ErrClusterRecreated
			case <-ctx.Done():
				return nil
			}
		}},
		{Name: "consensus tier", Run: func(ctx context.Context) error { c.Run(ctx); return nil }, Stop: c.leave},
	}
}

// Run opens a Join stream to each node and follows the member list until ctx ends. Services run it through Parts.
func (c *Client) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { c.reportHealth(ctx) })
	c.choose(ctx)
	sessions, closed := map[string]*session{}, map[string]bool{} // closed has only configured endpoints
	for ctx.Err() == nil {
		c.mu.Lock() // waits for OnChange, on whose result Keep may depend
		state, changed := c.State()
		c.mu.Unlock()
		for _, e := range state.Endpoints {
			// The node in this process determines the generation, so no other may report before it.
			if sessions[e.Address] == nil && (state.own == "" || state.ownDecided || e.Address == state.own) {
				// An endpoint that was closed before is retired, and another cluster may have it now.
				s := c.newSession(e, index(state.configured, e.Address) >= 0 && !closed[e.Address])
				following, cancel := context.WithCancel(ctx)
				s.cancel, sessions[e.Address] = cancel, s
				// If the only node that answers is not in its own list, its report ends the session, and that brings
				// back the configured endpoints. Without a pause, the two would alternate at full speed.
				again := closed[e.Address]
				running.Go(func() {
					if !again || clock.Pause(following, backoff.First) == nil {
						s.run(following)
					}
				})
			}
		}
		for address, s := range sessions {
			if index(state.Endpoints, address) < 0 && !s.unverified.Load() {
				s.close()
				delete(sessions, address)
				if index(state.configured, address) >= 0 {
					closed[address] = true
				}
			}
		}
		c.pool.evict(func(address string, connecting bool) bool {
			return connecting && sessions[address] == nil && !c.uses(address)
		})
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (c *Client) uses(address string) bool {
	state, _ := c.State()
	return index(state.Endpoints, address) >= 0 || c.config.Keep != nil && c.config.Keep(address)
}

// update publishes the State that change returns, if it is a new one.
func (c *Client) update(change func(*State) *State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, _ := c.State()
	after := change(before)
	if after == before {
		return
	}
	if after.ownID != before.ownID {
		c.announcer.update(func(a *consensusv1.Announcement) { a.MemberId = after.ownID })
	}
	if !c.checkRestrictions(after) {
		return
	}
	c.state.Store(after)
	if c.config.OnChange != nil {
		c.config.OnChange(after)
	}
}
