package membership

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// observation is the cluster as the leader of term saw it, with the member list of index.
type observation struct {
	automember.Cluster
	term, index uint64
}

// observe returns an observation without Reports and Links.
func (a *Auto) observe(ctx context.Context) (*observation, error) {
	b := a.Manager.backend
	term := b.LedTerm()
	if term == 0 {
		return nil, b.NotLeader()
	}
	view, err := b.LinearState(ctx)
	if err != nil {
		return nil, err
	}
	if view.GenerationPending() {
		return nil, errors.New("the cluster is still starting")
	}
	return &observation{
		term: term, index: view.Index, Leader: b.MemberID, Generation: view.Generation(), List: view.Members,
		Token: a.Token, Names: a.Names, LearnersMax: b.Limits.LearnersMax, ListedURLs: a.ListedURLs,
		StartedEmpty: b.Node.RunningHash.Origin() == peerv1.Origin_ORIGIN_EMPTY,
	}, nil
}

// inspect completes an observation.
func (a *Auto) inspect(ctx context.Context, o *observation, callerURLs []string) error {
	urls := slices.Concat(callerURLs, peers.PeerURLs(o.List.Members(), o.Leader))
	o.Reports = a.Client.ForCaller(ctx).Inspect(ctx, urls)
	self, _ := o.List.Get(o.Leader)
	for _, url := range self.PeerURLs {
		o.Reports[url] = automember.Report{InspectResponse: a.Describe()}
	}
	o.Links = a.links(o.List)
	return a.awaitCaughtUp(ctx, o)
}

// awaitCaughtUp sets CaughtUp in the Links. Under load a healthy member is always slightly behind, so it gets a moment.
func (a *Auto) awaitCaughtUp(ctx context.Context, o *observation) error {
	const poll = 5 * time.Millisecond
	for began := time.Now(); ; {
		progress, err := a.Manager.backend.Raft.Peers(ctx)
		lagging := false
		for _, m := range o.List.Members() {
			link := o.Links[m.ID]
			link.CaughtUp = progress[m.ID].Match >= o.index
			o.Links[m.ID] = link
			lagging = lagging || o.Follows(m) && !link.CaughtUp && progress[m.ID].Match > 0
		}
		if err != nil || !lagging || time.Since(began) > a.Election/2 {
			return err
		}
		if err := clock.Pause(ctx, poll); err != nil {
			return err
		}
	}
}

// outages holds since when each disconnected member has been seen to be so.
type outages struct {
	mu    sync.Mutex
	since map[uint64]time.Time
}

// links samples the connections to the members.
func (a *Auto) links(list *member.List) map[uint64]automember.Link {
	a.outages.mu.Lock()
	defer a.outages.mu.Unlock()
	links, since := map[uint64]automember.Link{}, map[uint64]time.Time{}
	for _, m := range list.Members() {
		if m.ID == a.Manager.backend.MemberID || !a.Manager.activeSince(m.ID).IsZero() {
			links[m.ID] = automember.Link{Connected: true}
			continue
		}
		since[m.ID] = cmp.Or(a.outages.since[m.ID], time.Now())
		links[m.ID] = automember.Link{DownTimeouts: int(time.Since(since[m.ID]) / a.Election)}
	}
	a.outages.since = since
	return links
}
