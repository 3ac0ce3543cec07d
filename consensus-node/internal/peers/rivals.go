package peers

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/config"
)

const (
	// rivalInterval is shorter than the time for which an empty process waits for a call before it bootstraps.
	rivalInterval = time.Second
	// aliasInterval is the interval for a URL at which a member of this generation has answered.
	aliasInterval = 30 * time.Second
	// callersMax limits the callers that are remembered, because any process can name any URL.
	callersMax = 16
	// missesMax is how many queries in a row a rival may leave unanswered and still count. It may only be overloaded
	// or behind a lossy link, but its host may also be gone for good.
	missesMax = 4
)

// Conflict describes the listed peers that belong to another cluster or generation. The zero value means none.
type Conflict struct {
	Text string
	// Outnumbered means that a generation with a leader runs on at least as many of the listed peers as this
	// member's. Of two clusters that take writes, at least one is outnumbered.
	Outnumbered bool
}

// Rivals looks for other generations at the addresses of the member list and of --initial-cluster. A refused caller
// is only a hint: it counts if its own member list has this member, as one that has run.
type Rivals struct {
	Keeper *Keeper
	// Listed are the URLs to watch besides those of the member list.
	Listed []string
	// Changed is called when the Conflict has changed.
	Changed func()

	conflict atomic.Pointer[Conflict]
	logged   rate.Sometimes

	mu      sync.Mutex
	callers map[string]bool
}

// Conflict returns the current conflict.
func (r *Rivals) Conflict() Conflict {
	if c := r.conflict.Load(); c != nil {
		return *c
	}
	return Conflict{}
}

// Called records the URLs of a caller of another generation.
func (r *Rivals) Called(urls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.callers == nil {
		r.callers = map[string]bool{}
	}
	if len(urls) > 0 && len(r.callers) < callersMax {
		r.callers[urls[0]] = true
	}
}

// probe is the result of asking one URL.
type probe struct {
	url string
	// rival is the answer if it is that of another generation, and friend is set if it is that of this one.
	rival  *peerv1.InspectResponse
	friend bool
	// missed is set if a rival or its leader did not answer, so that the earlier result stands.
	missed bool
}

// Run asks the peers that Raft is not connected to, until ctx ends. Each has its own pace, because some may be silent.
func (r *Rivals) Run(ctx context.Context) error {
	var probing sync.WaitGroup
	defer probing.Wait()
	ticker := clock.Boottime{}.NewTicker(rivalInterval)
	defer ticker.Stop()
	results, found := make(chan probe), map[string]*peerv1.InspectResponse{}
	busy, notBefore, misses := map[string]bool{}, map[string]time.Time{}, map[string]int{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case p := <-results:
			delete(busy, p.url)
			if p.missed {
				misses[p.url]++
				continue
			}
			delete(misses, p.url)
			if delete(found, p.url); p.rival != nil {
				found[p.url] = p.rival
			} else if p.friend && slices.Contains(r.Listed, p.url) {
				notBefore[p.url] = time.Now().Add(aliasInterval)
			}
		case <-ticker.C():
			targets := r.targets()
			maps.DeleteFunc(found, func(url string, _ *peerv1.InspectResponse) bool { _, watched := targets[url]; return !watched })
			for url, listed := range targets {
				if busy[url] || time.Now().Before(notBefore[url]) {
					continue
				}
				busy[url] = true
				patient := found[url] != nil && misses[url] < missesMax
				probing.Go(func() {
					select {
					case results <- r.probe(ctx, url, listed, patient):
					case <-ctx.Done():
					}
				})
			}
		}
		r.publish(found)
	}
}

// targets returns the URLs to ask, each with whether it is listed and not only a caller's.
func (r *Rivals) targets() map[string]bool {
	t, targets := r.Keeper.Tracker, map[string]bool{}
	r.mu.Lock()
	for url := range r.callers {
		targets[url] = false
	}
	r.mu.Unlock()
	for _, url := range r.Listed {
		targets[url] = true
	}
	for _, m := range t.Views.Members().Members() {
		connected := m.ID == t.Self.GetId() || !t.Transport.ActiveSince(m.ID).IsZero()
		for _, url := range m.PeerURLs {
			if delete(targets, url); !connected {
				targets[url] = true
			}
		}
		// If the member is removed, another cluster may get its address before the flag is updated.
		r.Listed = slices.DeleteFunc(r.Listed, func(url string) bool { return slices.Contains(m.PeerURLs, url) })
	}
	return targets
}

// probe asks one URL. If patient is set, silence is a miss instead of the end of a rival or its leader.
func (r *Rivals) probe(ctx context.Context, url string, listed, patient bool) probe {
	t, own := r.Keeper.Tracker, r.Keeper.Describe()
	client, list := t.Client, t.Views.Members()
	self, _ := list.Get(own.GetMemberId())
	if voters, _ := list.Voters(); voters == 1 && own.GetOrigin() == peerv1.Origin_ORIGIN_FORCED {
		client.PeerURLs = self.PeerURLs // Raft no longer dials the lost members, which must join when they start empty
	}
	silent := func(report automember.Report) bool {
		return patient && report.InspectResponse == nil && !report.Refused
	}
	report := client.Inspect(ctx, []string{url})[url]
	if silent(report) {
		return probe{url: url, missed: true}
	}
	theirs := report.InspectResponse
	p := probe{url: url, friend: theirs.GetClusterId() == own.GetClusterId() && theirs.GetGeneration() == own.GetGeneration()}
	if otherHistory(own, theirs) && (listed || r.lists(ctx, url, self)) {
		// A learner keeps naming its last leader, so only that leader's own answer counts.
		leads := func(r *peerv1.InspectResponse) bool {
			return r.GetMemberId() == theirs.GetLeader() && r.GetLeader() == theirs.GetLeader() && !otherHistory(theirs, r)
		}
		if p.rival = theirs; !leads(theirs) {
			if reports := t.Client.Inspect(ctx, theirs.GetLeaderUrls()); !slices.ContainsFunc(answers(reports), leads) {
				p.rival.Leader, p.missed = 0, slices.ContainsFunc(slices.Collect(maps.Values(reports)), silent)
			}
		}
	} else if !listed {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.callers, url)
	}
	return p
}

// otherHistory reports whether two members are known to have different generations. A generation of 0 may be unknown.
func otherHistory(a, b *peerv1.InspectResponse) bool {
	known := func(r *peerv1.InspectResponse) bool { return r.GetGeneration() != 0 || len(r.GetLeaderUrls()) > 0 }
	replaces := func(restored, old *peerv1.InspectResponse) bool {
		return restored.Predecessor != nil && known(old) && restored.GetPredecessor() == old.GetGeneration()
	}
	return b.GetClusterId() != 0 &&
		(a.GetClusterId() != b.GetClusterId() || known(a) && known(b) && a.GetGeneration() != b.GetGeneration() || replaces(a, b) || replaces(b, a))
}

// lists reports whether the member at url has self's name and address in its list, as a member that has run.
func (r *Rivals) lists(ctx context.Context, url string, self member.Member) bool {
	topology, _ := r.Keeper.Tracker.Client.Topology(ctx, url) // nil on failure
	return slices.ContainsFunc(topology.GetMembers(), func(m *consensusv1.Member) bool {
		return m.GetName() == self.Name && len(m.GetClientUrls()) > 0 && config.SameURLs(ctx, m.GetPeerUrls(), self.PeerURLs)
	})
}

func (r *Rivals) publish(found map[string]*peerv1.InspectResponse) {
	t, before, now := r.Keeper.Tracker, r.Conflict(), Conflict{}
	if len(found) > 0 {
		urls := slices.Sorted(maps.Keys(found))
		now.Text = DescribeConflict(urls[0], found[urls[0]], r.Keeper.Describe())
		led, own := map[uint64]bool{}, 0
		for _, rival := range found {
			if rival.GetLeader() != 0 {
				led[rival.GetMemberId()] = true
			}
		}
		for _, m := range t.Views.Members().Members() {
			if !m.Learner && !slices.ContainsFunc(m.PeerURLs, func(url string) bool { return found[url] != nil }) {
				own++
			}
		}
		now.Outnumbered = len(led) > 0 && len(led) >= own
	}
	if now == before {
		return
	}
	r.conflict.Store(&now)
	r.Changed()
	if before.Text == "" {
		r.logged = rate.Sometimes{Interval: time.Minute} // the text changes with each write
	}
	if now.Text == "" {
		t.Log.Info("no listed peer belongs to another generation any more")
	} else {
		r.logged.Do(func() { t.Log.Error("two generations run on the listed peers", "conflict", now.Text) })
	}
}
