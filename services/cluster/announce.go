package cluster

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

const (
	// leaveTimeout bounds the wait for nodes to acknowledge a shutdown.
	leaveTimeout = 500 * time.Millisecond
)

// announcer holds the service's current announcement.
type announcer struct {
	mu      sync.Mutex
	current latest[consensusv1.Announcement]
}

func newAnnouncer(identity *consensusv1.Announcement) *announcer {
	first := &consensusv1.Announcement{}
	proto.Merge(first, identity)
	a := &announcer{}
	a.current.set(first)
	return a
}

// update changes the announcement, and has it sent on every stream.
func (a *announcer) update(change func(*consensusv1.Announcement)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	current, _ := a.current.get()
	next := proto.CloneOf(current)
	change(next)
	a.current.set(next)
}

// send sends the announcement and each update until the stream ends. The stream's reader gets the error.
func (a *announcer) send(ctx context.Context, stream consensusv1.Consensus_JoinClient) {
	for {
		current, updated := a.current.get()
		if stream.Send(proto.CloneOf(current)) != nil {
			return
		}
		select {
		case <-updated:
		case <-ctx.Done():
			return
		}
	}
}

// leave announces the shutdown and waits until the reachable nodes have recorded it. Without that
// record they would list the service as down.
func (c *Client) leave(ctx context.Context) error {
	c.Drain()
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	for state, changed := c.State(); c.listedAsRunning(state); state, changed = c.State() {
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

func (c *Client) listedAsRunning(state *State) bool {
	self := c.config.Announcement
	for _, report := range state.Reports {
		for _, a := range report.GetServices() {
			if a.GetKind() == self.GetKind() && a.GetName() == self.GetName() && a.GetRun() == self.GetRun() && !a.GetDraining() {
				return true
			}
		}
	}
	return false
}
