package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/network/peerauth"
)

const (
	// backoffMax is the longest wait between attempts to join a node.
	backoffMax = time.Second
	// silenceTimeout is how long a node may send nothing before it counts as unreachable. Nodes report
	// every second. Dropped packets end no stream, and gRPC's keepalive takes 13 s to notice them.
	silenceTimeout = 3 * timing.T
)

var backoff = clock.Backoff{First: 25 * time.Millisecond, Max: backoffMax / 2, Jitter: 1}

var (
	errSilent   = errors.New("no response")
	errUnproven = Cause(peerauth.ErrUnproven)
)

// session keeps a Join stream open to one endpoint.
type session struct {
	client   *Client
	endpoint Endpoint
	outage   OutageLog
	cancel   context.CancelFunc
	// announcer has what the session sends, and accept records each report.
	announcer *announcer
	accept    func(s *State, address string, report *consensusv1.Topology) (*State, error)
	// unverified is true for a configured endpoint until a report from it is accepted. The session is
	// kept that long even if the member list does not name it, because another cluster may appear there.
	unverified atomic.Bool
	// accepted is true once a node of the service's generation has answered at the endpoint.
	accepted bool
}

func (c *Client) newSession(endpoint Endpoint, configured bool) *session {
	s := &session{client: c, endpoint: endpoint, announcer: c.announcer, accept: (*State).Joined}
	s.outage = OutageLog{Log: c.config.Log.With("endpoint", endpoint.Address), Peer: "consensus node"}
	s.unverified.Store(configured)
	return s
}

// close ends the session and every other stream to its endpoint.
func (s *session) close() {
	s.cancel()
	s.outage.Log.Debug("disconnected from a consensus endpoint")
	s.client.update(func(state *State) *State { return state.Lost(s.endpoint.Address, nil) })
	s.disconnect()
}

func (s *session) disconnect() {
	s.client.pool.evict(func(address string, _ bool) bool { return address == s.endpoint.Address })
}

// run rejoins with jittered exponential backoff until ctx ends.
func (s *session) run(ctx context.Context) {
	for retries, first := 0, true; ; retries, first = retries+1, false {
		started := time.Now()
		joined, err := s.join(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errUnproven) { // a node of another generation would have sent its topology
			s.unverified.Store(false)
		}
		// A stream that broke after it was established is not logged: the next attempt follows at once, and
		// its error says more about the cause.
		if (!joined || errors.Is(err, errSilent)) && (first || s.matters(err)) {
			s.outage.Observe(err)
		}
		s.update(ctx, func(state *State) *State {
			state = state.failed(s.endpoint.Address, err)
			if state.replaced(err, s.accepted) {
				select {
				case s.client.replaced <- struct{}{}:
				default:
				}
			}
			return state
		})
		// See Pool.Check. Another member refuses the token that was meant for the right one.
		if wrongProcess(err) || errors.Is(err, errUnproven) {
			s.disconnect()
		}
		if joined && time.Since(started) > backoffMax {
			retries = 0
		}
		if clock.Pause(ctx, backoff.Delay(retries)) != nil {
			return
		}
	}
}

// matters reports whether a repeated failure should be logged. A configured endpoint that is not a member's
// may be gone for good.
func (s *session) matters(err error) bool {
	state, _ := s.client.State()
	_, other := errors.AsType[*otherGenerationError](err)
	return other || index(state.Endpoints, s.endpoint.Address) >= 0
}

// update changes the Client's State, unless the session has been closed.
func (s *session) update(ctx context.Context, change func(*State) *State) {
	s.client.update(func(state *State) *State {
		if ctx.Err() != nil {
			return state
		}
		return change(state)
	})
}

// join reads one stream to its end. joined is true if a report was accepted; err is never nil.
func (s *session) join(ctx context.Context) (joined bool, err error) {
	conn, err := s.client.pool.Get(s.endpoint.Address)
	if err != nil {
		return false, err
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := func() time.Duration { return s.client.Timing().Of(silenceTimeout) }
	silence := time.AfterFunc(limit(), func() { cancel(fmt.Errorf("%w for %v", errSilent, limit())) })
	defer silence.Stop()
	stream, err := consensusv1.NewConsensusClient(conn).Join(ctx)
	if err != nil {
		return false, explain(ctx, err)
	}
	sending.Go(func() { s.announcer.send(ctx, stream) })
	for report, opened := new(consensusv1.Topology), time.Now(); ; {
		next, err := stream.Recv()
		if err != nil {
			return joined, explain(ctx, err)
		} else if !next.GetUnchanged() {
			report = next
		}
		silence.Stop()
		if err := version.CheckPeer(report.GetRelease()); err != nil {
			return joined, err
		}
		s.update(ctx, func(state *State) *State {
			if !proto.Equal(report, state.Reports[s.endpoint.Address]) {
				state, err = s.accept(state, s.endpoint.Address, report)
			}
			if err == nil {
				s.unverified.Store(false)
			} else if errors.Is(err, errPending) {
				return state.failed(s.endpoint.Address, err)
			}
			return state
		})
		silence.Reset(limit())
		if _, undecided := errors.AsType[*undecidedError](err); undecided || errors.Is(err, errPending) {
			if undecided && !report.GetLineagePending() && time.Since(opened) > limit() {
				s.outage.Observe(err)
			}
			continue // the stream stays open, for the report that follows an election
		} else if err != nil {
			return joined, err
		}
		joined, s.accepted = true, true
		s.outage.Observe(nil)
	}
}

// explain turns the error of a Join stream into one that an operator can act on.
func explain(ctx context.Context, err error) error {
	switch {
	case errors.Is(context.Cause(ctx), errSilent):
		return context.Cause(ctx)
	case status.Code(err) == codes.Unimplemented:
		return fmt.Errorf("%w: %w", errNoNode, Cause(err))
	case errors.Is(err, peerauth.ErrUnproven):
		return errUnproven
	}
	return Cause(err)
}
