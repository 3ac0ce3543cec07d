package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/version"
)

const (
	// announceEvery is the interval between announcements, from which nodes see that a service runs.
	announceEvery = time.Second
	// recheckEvery is the interval between health checks of an unhealthy service.
	recheckEvery = 100 * time.Millisecond
	// leaveTimeout bounds the wait for nodes to acknowledge a shutdown.
	leaveTimeout = 500 * time.Millisecond
)

// announcer holds the service's current announcement: the identity, health and shutdown state that it sends
// to the consensus nodes.
type announcer struct {
	mu      sync.Mutex
	current await.Value[*consensusv1.Announcement]
}

func newAnnouncer(identity *consensusv1.Announcement) *announcer {
	first := &consensusv1.Announcement{Version: version.Holdfast}
	proto.Merge(first, identity)
	a := &announcer{}
	a.current.Store(first)
	return a
}

// update changes the announcement, and has it sent on every stream. An equal one keeps its pointer.
func (a *announcer) update(change func(*consensusv1.Announcement)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	current := a.current.Load()
	next := proto.CloneOf(current)
	change(next)
	if proto.Equal(next, current) {
		next = current
	}
	a.current.Store(next)
}

// send sends the announcement and each update until the stream ends. A Send error is dropped, because Recv on
// the same stream reports the failure. An update that changes nothing only says so.
func (a *announcer) send(ctx context.Context, stream consensusv1.Consensus_JoinClient) {
	var sent *consensusv1.Announcement
	for {
		current, updated := a.current.Watch()
		message := &consensusv1.Announcement{Unchanged: true}
		if current != sent {
			message, sent = proto.CloneOf(current), current
		}
		if stream.Send(message) != nil {
			return
		}
		select {
		case <-updated:
		case <-ctx.Done():
			return
		}
	}
}

// reportHealth announces the service's health every announceEvery, and a recovery at once.
func (c *Client) reportHealth(ctx context.Context) {
	ticker := clock.Boottime{}.NewTicker(announceEvery)
	defer ticker.Stop()
	for due := true; ; {
		health := c.checkHealth()
		var recheck <-chan time.Time
		if health.GetProblem() != "" {
			recheck = time.After(recheckEvery)
		}
		if due || health.GetProblem() == "" {
			c.announcer.update(func(a *consensusv1.Announcement) {
				a.Health = health
				c.describePorts(a)
			})
		}
		select {
		case <-ticker.C():
			due = true
		case <-recheck:
			due = false
		case <-ctx.Done():
			return
		}
	}
}

func (c *Client) checkHealth() *consensusv1.ServiceHealth {
	if c.config.Health == nil {
		return nil
	}
	lag, problem := c.config.Health()
	health := &consensusv1.ServiceHealth{Lag: lag, Warnings: c.config.Network.Warnings(), Commit: version.Commit()}
	state, _ := c.State()
	for e, other := range state.strangers {
		health.Warnings = append(health.Warnings, fmt.Sprintf("%s: %v", e.Address, other))
	}
	if c.config.Details != nil {
		c.config.Details(health)
	}
	if problem != nil {
		health.Problem = strings.ToValidUTF8(problem.Error(), "?")
		health.Causes = &consensusv1.Causes{}
		if typed, ok := errors.AsType[*typedProblem](problem); ok {
			health.Causes = typed.causes
		}
	}
	return health
}

// WithCauses returns an error with the text of err. If Config.Health returns it, the service announces the causes
// beside that text, so that the verdict of `holdfast status` does not depend on the wording. The caller must not
// change the causes afterwards.
func WithCauses(err error, causes *consensusv1.Causes) error {
	return &typedProblem{error: err, causes: causes}
}

type typedProblem struct {
	error
	causes *consensusv1.Causes
}

func (p *typedProblem) Unwrap() error { return p.error }

// leave announces the shutdown and waits until the reachable nodes have recorded it. Without that
// record they would list the service as down.
func (c *Client) leave(ctx context.Context) error {
	c.Drain()
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	await.Until(ctx, c.State, func(state *State) bool { return !c.listedAsRunning(state) })
	return nil
}

func (c *Client) listedAsRunning(state *State) bool {
	self := c.config.Announcement
	for a := range state.services {
		if a.GetKind() == self.GetKind() && a.GetName() == self.GetName() && a.GetRun() == self.GetRun() && !a.GetDraining() {
			return true
		}
	}
	return false
}
