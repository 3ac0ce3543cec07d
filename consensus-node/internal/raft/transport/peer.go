package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	backoffLeast = 20 * time.Millisecond
	backoffMost  = time.Second
	// dialTimeout limits a TCP connect, and handshakeTimeout each step that needs the member's CPU.
	dialTimeout, handshakeTimeout = 2 * timing.T, 10 * timing.T
	// identifyEvery is the interval at which the round trip to a connected member is measured, and its running hash compared.
	identifyEvery = time.Second
	// Minimum intervals between logs about an unreachable member, for the same and a different
	// reason.
	sameReasonEvery, otherReasonEvery = time.Minute, 10 * time.Second
)

// reconnectBackoff waits at most backoffMost between sessions.
var reconnectBackoff = clock.Backoff{First: backoffLeast / 2, Max: backoffMost / 2, Jitter: 1}

// peer is a remote member: its addresses, its two send queues and the goroutine that keeps it
// connected.
type peer struct {
	id     uint64
	cfg    *Config
	counts peerMetrics

	urgent, appends *sendQueue
	cancel          context.CancelFunc
	ended           chan struct{}

	mu      sync.Mutex
	targets []target
	current target // the one that was tried last
	next    int    // index of the one to try next, modulo len(targets)
	moved   context.CancelFunc
	link    link

	clockWarnings logging.Limiter
	refusals      int              // consecutive sessions whose connection was refused
	warnings      *logging.Limiter // by the reason for being unreachable; nil before the first
	loggedDown    bool             // the member has not been logged as reachable since its last logged failure
	// reached is set once the member has been connected. firstFailure is when the first attempt failed.
	reached      bool
	firstFailure time.Time
}

func newPeer(cfg *Config, id uint64, targets []target) *peer {
	return &peer{
		id: id, cfg: cfg, counts: cfg.Metrics.peer(cfg.ID, id), targets: targets, current: targets[0],
		ended: make(chan struct{}), loggedDown: true, clockWarnings: logging.Limiter{Interval: sameReasonEvery},
		urgent:  newSendQueue(urgentCountMax, urgentBytesMax),
		appends: newSendQueue(appendCountMax, appendBytesMax),
	}
}

// send queues m and reports whether it was accepted.
func (p *peer) send(m *raftpb.Message) bool {
	sendQueue := p.urgent
	if m.GetType() == raftpb.MsgApp {
		sendQueue = p.appends
	}
	if sendQueue.push(m) {
		return true
	}
	p.counts.sentFailures.Inc()
	return false
}

// run keeps the member connected until ctx ends.
func (p *peer) run(ctx context.Context) {
	defer close(p.ended)
	defer p.cfg.Witness.Forget(p.id)
	for retries := 0; ctx.Err() == nil; retries++ {
		session, cancel := context.WithCancel(ctx)
		p.mu.Lock()
		p.moved = cancel
		p.mu.Unlock()
		began := time.Now()
		err := p.session(session)
		moved := session.Err() != nil
		cancel()
		p.urgent.reset(false)
		p.appends.reset(false)
		lasted := p.disconnected()
		if ctx.Err() != nil {
			return
		}
		p.note(err, lasted)
		if moved || time.Since(began) > backoffMost {
			retries = 0
		}
		_ = clock.Pause(ctx, reconnectBackoff.Delay(retries)) // the loop checks ctx
	}
}

// session connects to one address, verifies the member's identity, and sends from both queues until
// a stream fails or ctx is done. Entries have their own connection, so that heartbeats and votes never wait behind them.
func (p *peer) session(ctx context.Context) error {
	to := p.nextTarget()
	var refused atomic.Bool
	conn, err := p.cfg.dial(to, p.cfg.dialer(to, &refused))
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // a close error is not actionable
	client := peerv1.NewPeerClient(conn)
	if err := p.identify(ctx, conn, to); err != nil {
		p.noteRefused(refused.Load())
		return err
	}
	p.noteRefused(false)
	bulk, err := p.cfg.dialBulk(to)
	if err != nil {
		return err
	}
	defer bulk.Close() //nolint:errcheck // as above
	bulkClient := peerv1.NewPeerClient(bulk)
	if err := p.identify(ctx, bulk, to); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(p.cfg.Timing.Of(handshakeTimeout), func() { cancel(errors.New("the member did not respond to the handshake")) })
	var senders []*sender
	for sendQueue, client := range map[*sendQueue]peerv1.PeerClient{p.urgent: client, p.appends: bulkClient} {
		stream, err := open(ctx, client, p.cfg.hello(p.id))
		if err != nil {
			return reason(ctx, err)
		}
		s := newSender(sendQueue, stream, p.cfg.StallTimeout, p.counts.sentBytes)
		s.compressor = p.cfg.compressorFor(stream)
		s.shortener = p.cfg.shortenerFor(stream)
		senders = append(senders, s)
	}
	late.Stop()
	p.connected(to)
	ended := make(chan error, len(senders))
	var running sync.WaitGroup
	for _, s := range senders { // open both queues before sending anything
		s.sendQueue.reset(true)
	}
	for _, s := range senders {
		running.Go(func() { ended <- s.run(cancel) })
	}
	running.Go(func() { cancel(p.monitor(ctx, client, to)) })
	err = reason(ctx, <-ended) // the first error is the cause
	cancel(nil)
	running.Wait()
	return err
}

// noteRefused reports the member as gone once all its addresses have refused connections in a row.
func (p *peer) noteRefused(refused bool) {
	if !refused {
		p.refusals = 0
		return
	}
	if p.refusals++; p.refusals >= len(p.addresses()) {
		p.cfg.Reporter.ReportGone(p.id)
	}
}

func (p *peer) nextTarget() target {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = p.targets[p.next%len(p.targets)]
	p.next++
	return p.current
}

// lastTarget returns the address that was tried last or, if the member no longer has that, the next one.
func (p *peer) lastTarget() target {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Contains(p.targets, p.current) {
		return p.current
	}
	return p.targets[p.next%len(p.targets)]
}

// move replaces the member's addresses. It ends the current session, unless that is connected at an address that
// remains. The next session tries a new address first.
func (p *peer) move(targets []target) {
	p.mu.Lock()
	defer p.mu.Unlock()
	added := slices.IndexFunc(targets, func(t target) bool { return !slices.Contains(p.targets, t) })
	stays := !p.link.since.IsZero() && slices.Contains(targets, p.current)
	p.targets, p.next = targets, max(0, added)
	if p.moved != nil && !stays {
		p.moved()
	}
}

func (p *peer) addresses() []target {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.targets
}

// connected marks the member as active and logs it, unless it is already logged as reachable.
func (p *peer) connected(to target) {
	p.mu.Lock()
	p.next = max(0, slices.Index(p.targets, to)) // the next session begins where the member was last
	p.link.url, p.link.since = to.url, time.Now()
	p.counts.active.Set(1)
	p.mu.Unlock()
	p.reached = true
	if p.loggedDown {
		// Start scripts take etcd's words as proof that the cluster still accepts this member.
		p.cfg.Logger.Info("established TCP streaming connection with remote peer", "member", fmt.Sprintf("%x", p.id), "url", to.url)
		p.loggedDown = false
	}
}

// note logs that the member is unreachable, and repeats that periodically. A connection that has
// lasted only briefly does not reset the log rate limit.
func (p *peer) note(err error, lasted time.Duration) {
	reason := "connection closed"
	if err != nil && !errors.Is(err, context.Canceled) {
		reason = err.Error()
	}
	if status.Code(err) == codes.PermissionDenied {
		p.cfg.OnRemoved()
	}
	if lasted >= backoffMost || p.warnings == nil {
		p.warnings = &logging.Limiter{Interval: sameReasonEvery, Keys: 1, Window: otherReasonEvery}
	}
	log, key := p.cfg.Logger.Warn, reason
	if p.firstFailure = cmp.Or(p.firstFailure, time.Now()); !p.reached && logging.MayBeStarting(p.firstFailure) {
		log, key = p.cfg.Logger.Info, "starting: "+reason // the first warning does not wait for sameReasonEvery
	}
	if p.warnings.Allow(key) {
		p.loggedDown = true
		log("member unreachable", "member", fmt.Sprintf("%x", p.id), "reason", reason)
	}
}
