package transport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// Transport is the sending side. It is safe for concurrent use.
type Transport struct {
	cfg    Config
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	// dbSnapshots is a token bucket shared by all outgoing snapshots, so that their disk, network and CPU
	// cost does not grow with the number of lagging members.
	dbSnapshots *rate.Limiter
	pacer       pacer // sets its rate unless it is configured

	mu    sync.RWMutex
	peers map[uint64]*peer // nil once closed
}

var _ raftnode.Transport = (*Transport)(nil)

// New returns a Transport with no peers.
func New(cfg Config) *Transport {
	t := &Transport{cfg: cfg.withDefaults(), peers: map[uint64]*peer{}}
	t.dbSnapshots = rate.NewLimiter(rate.Limit(t.cfg.SnapshotBytesPerSecond), burstBytes)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.cfg.Metrics.known.WithLabelValues(label(t.cfg.ID), label(t.cfg.ID)).Set(1)
	return t
}

// AddPeer connects to member id at any of urls, or updates the URLs of a known member. The local
// member is ignored. If a URL is malformed, AddPeer returns an error naming it and changes nothing.
func (t *Transport) AddPeer(id uint64, urls []string) error {
	targets, err := parseTargets(urls)
	if err != nil {
		return err
	}
	if id == t.cfg.ID {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.peers == nil {
		return errors.New("the transport is closed")
	}
	if p := t.peers[id]; p != nil {
		if !slices.Equal(p.addresses(), targets) {
			p.move(targets)
		}
		return nil
	}
	p := newPeer(&t.cfg, id, targets)
	ctx, cancel := context.WithCancel(t.ctx)
	p.cancel = cancel
	t.peers[id] = p
	p.counts.known.Set(1)
	go p.run(ctx)
	return nil
}

// RemovePeer removes member id and waits for its goroutines to exit.
func (t *Transport) RemovePeer(id uint64) {
	t.mu.Lock()
	p := t.peers[id]
	delete(t.peers, id)
	t.mu.Unlock()
	if p != nil {
		p.cancel()
		<-p.ended
		p.counts.known.Set(0)
	}
}

// Send implements raftnode.Transport.
func (t *Transport) Send(msgs []*raftpb.Message) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, m := range msgs {
		if p := t.peers[m.GetTo()]; p == nil || !p.send(m) {
			t.cfg.Reporter.ReportUnreachable(m.GetTo())
		}
	}
}

// Silence asks member id how long ago it last received a heartbeat from, or was itself, a leader of a term
// below term. It uses a dedicated connection, so that Raft messages cannot delay the request.
func (t *Transport) Silence(ctx context.Context, id, term uint64) (time.Duration, error) {
	p, err := t.peer(id)
	if err != nil {
		return 0, err
	}
	conn, err := t.cfg.dial(p.lastTarget())
	if err != nil {
		return 0, err
	}
	defer conn.Close() //nolint:errcheck // a close error is not actionable
	answer, err := peerv1.NewPeerClient(conn).Silence(ctx, &peerv1.SilenceRequest{Hello: t.cfg.hello(id), Term: term})
	return time.Duration(answer.GetSilentUs()) * time.Microsecond, err
}

func (t *Transport) peer(id uint64) (*peer, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if p := t.peers[id]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("unknown member %x", id)
}

// Close closes all connections and waits for their goroutines. Send then drops all messages.
func (t *Transport) Close() {
	t.cancel()
	t.mu.Lock()
	peers := t.peers
	t.peers = nil
	t.mu.Unlock()
	for _, p := range peers {
		p.cancel()
		<-p.ended
	}
}
