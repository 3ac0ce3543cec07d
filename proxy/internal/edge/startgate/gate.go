// Package startgate keeps clients away from a proxy that has not joined its cluster since it started.
//
// etcd completes no HTTP/2 handshake until its member has joined. A gRPC client therefore uses its
// other endpoints, or waits if it has none. Holdfast must answer probes during that time, and serve
// its data if the other members are stopped, so it gets the same effect in two steps:
//
//  1. It delays each handshake by handshakeDelay. A client uses its other endpoints meanwhile.
//  2. It refuses a call that needs the cluster in a way that the client retries, and sends a GOAWAY
//     frame. The client opens a new connection, which is at step 1 again.
//
// A client with other endpoints thus repeats a few calls at once, and a client without any repeats
// its call once for each handshake.
//
// clientv3 repeats a call 100 times. Other gRPC clients repeat it once, and HTTP clients may not
// repeat it at all. Their calls therefore wait here while the whole cluster appears to be starting.
package startgate

import (
	"context"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/clients"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// handshakeDelay must fit into the timeout of a probe, which is 1 s by default in Kubernetes.
const handshakeDelay = 400 * time.Millisecond

// Limits on how long calls wait for the proxy to join, in election timeouts.
const (
	// memberStart counts from when a majority may have begun to work without it.
	memberStart = 3
	// clusterStart counts from its start. A firewall that rejects connections makes running members
	// look stopped, and must not delay calls for ever.
	clusterStart = 30
)

var errNotJoined = status.Error(codes.Unavailable,
	"holdfast: this server has not joined its cluster since it started: use another endpoint, or check its log")

// Gate is closed until the proxy has joined, and then stays open. It is safe for concurrent use.
type Gate struct {
	topology *topology.Follower
	created  time.Time
	opened   chan struct{}
	once     sync.Once

	mu           sync.Mutex
	leftOutSince time.Time
}

// New returns a closed Gate.
func New(topology *topology.Follower) *Gate {
	return &Gate{topology: topology, created: time.Now(), opened: make(chan struct{})}
}

// Open lets all calls and handshakes proceed. It may be called more than once.
func (g *Gate) Open() { g.once.Do(func() { close(g.opened) }) }

// IsOpen reports whether Open has been called.
func (g *Gate) IsOpen() bool {
	select {
	case <-g.opened:
		return true
	default:
		return false
	}
}

// Handshake delays a new HTTP/2 connection, on which the server has sent nothing yet. It returns nil
// if the Gate is open by then. Otherwise the server must use the result in place of conn.
func (g *Gate) Handshake(conn net.Conn) *Conn {
	if g.IsOpen() {
		return nil
	}
	select {
	case <-g.opened:
		return nil
	case <-time.After(handshakeDelay):
		return &Conn{Conn: conn}
	}
}

// Call describes a call to Admit.
type Call struct {
	// Conn is the result of Handshake for the call's connection, or nil.
	Conn *Conn
	// Local is set if the member in this process can serve the call from its own state.
	Local bool
	// Keys is set for a read of keys, which is not local while a majority may be working without the member.
	Keys bool
	// Retried is set if the client repeats the call after clients.ErrRepeat.
	Retried bool
}

// Admit returns nil if the call may proceed, and otherwise its gRPC error. It waits for at most the
// request timeout. The call must not have had any effect yet.
func (g *Gate) Admit(ctx context.Context, call Call) error {
	retried := call.Retried && call.Conn != nil
	if !retried && !g.allows(call) {
		g.awaitStart(ctx, call)
	}
	switch {
	case g.allows(call) && call.Conn.accept():
		return nil
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case retried:
		call.Conn.Drain()
		return clients.ErrRepeat
	default:
		call.Conn.reject()
		return errNotJoined
	}
}

func (g *Gate) allows(call Call) bool {
	return g.IsOpen() || call.Local && (!call.Keys || g.Observe().IsZero())
}

// awaitStart waits while the Gate is closed and is likely to open, or no other endpoint can do better.
func (g *Gate) awaitStart(ctx context.Context, call Call) {
	defer stage.Begin(ctx, stage.Stage{Name: stage.LeaderWait})()
	began := time.Now()
	for !g.allows(call) {
		table, changed := g.topology.Changed()
		left := min(table.Timing.Elections(clusterStart)-time.Since(g.created), table.Timing.Request()-time.Since(began))
		if since := g.Observe(); !since.IsZero() {
			left = min(left, table.Timing.Elections(memberStart)-time.Since(since))
		}
		select {
		case <-g.opened:
		case <-changed:
		case <-time.After(left):
			return
		case <-ctx.Done():
			return
		}
	}
}

// Observe must be called after each change of the topology. It returns since when a majority may have
// been working without this process, or the zero time.
func (g *Gate) Observe() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	if state, _ := g.topology.State(); !othersMayServe(state) {
		g.leftOutSince = time.Time{}
	} else if g.leftOutSince.IsZero() {
		g.leftOutSince = time.Now()
	}
	return g.leftOutSince
}

// othersMayServe reports whether a majority may be working without this process. A voter is not part
// of one if it reports that it has no leader, or if nothing listens at its address.
func othersMayServe(state *cluster.State) bool {
	if len(state.Members) == 0 {
		return !refused(state.Err())
	}
	voters, working := 0, 0
	for _, m := range state.Members {
		if m.Learner {
			continue
		}
		voters++
		if report := state.Reports[m.Address]; report.GetLeader() != 0 || report == nil && !refused(m.Err) {
			working++
		}
	}
	return working > voters/2
}

// refused reports whether a connection was refused. gRPC keeps only the text of a dial's error.
func refused(err error) bool {
	return err != nil && strings.Contains(err.Error(), syscall.ECONNREFUSED.Error())
}
