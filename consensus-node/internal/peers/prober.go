package peers

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

const (
	// probeInterval is shorter than the time for which an empty process waits for a call before it bootstraps.
	probeInterval = time.Second
	// aliasInterval is the interval for a URL of --initial-cluster at which a member of this generation has answered.
	aliasInterval = 30 * time.Second
	// callersMax limits the callers that are remembered, because any process can name any URL.
	callersMax = 16
	// missesMax is how many queries in a row another cluster may leave unanswered and still count. It may only be
	// overloaded or behind a lossy link, but its host may also be gone for good.
	missesMax = 4
)

// Prober finds out who answers at the addresses where Raft is not connected: those of absent members, of
// --initial-cluster, and of callers from other clusters. It reports other clusters there, and stops this process
// if another one answers as this member, or if it has started empty and another cluster claims it as a member.
type Prober struct {
	Reconciler *MembershipReconciler
	// Copied returns the error for a process whose member runs in another process, at the URLs.
	Copied func(memberID uint64, peerURLs []string) error
	// Changed is called when the Findings have changed.
	Changed func()
	// Token is --initial-cluster-token.
	Token string

	findings atomic.Pointer[Findings]
	// locating is set while checkOwn runs, and only that call uses ownURLs, which have been found to lead to this process.
	locating atomic.Bool
	ownURLs  []string
	// called signals that the table has a new caller.
	called chan struct{}
	claims chan *peerv1.Claim

	mu sync.Mutex
	// table has the addresses that are watched, by URL.
	table  map[string]*occupant
	logged rate.Sometimes
}

// occupant is what the Prober knows of one URL.
type occupant struct {
	target
	answer
	// asking is set while a query is in progress, and misses counts the last queries that were not answered.
	asking    bool
	misses    int
	notBefore time.Time
}

// NewProber completes p, and returns it. configured are the URLs to watch besides those of the member list.
func NewProber(p *Prober, configured []string) *Prober {
	p.findings.Store(&Findings{})
	p.table = map[string]*occupant{}
	p.called, p.claims = make(chan struct{}, 1), make(chan *peerv1.Claim, 1)
	for _, url := range configured {
		p.table[url] = &occupant{url: url}
	}
	return p
}

// Findings returns what the last queries have shown.
func (p *Prober) Findings() Findings { return *p.findings.Load() }

// Called records the URLs of a caller of another cluster or generation.
func (p *Prober) Called(urls []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	callers := 0
	for _, o := range p.table {
		if o.caller {
			callers++
		}
	}
	if len(urls) > 0 && p.table[urls[0]] == nil && callers < callersMax {
		p.table[urls[0]] = &occupant{url: urls[0], caller: true}
		await.Notify(p.called)
	}
}

// Run asks each address once a second until ctx ends. Each has its own pace, because some may be silent.
// It returns the result of Copied if this process is a copy, and an error if it is claimed.
func (p *Prober) Run(ctx context.Context) error {
	queries, ctx := errgroup.WithContext(ctx)
	ticker := clock.Boottime{}.NewTicker(probeInterval)
	defer ticker.Stop()
	p.ownURLs = p.Reconciler.FlagURLs
	for {
		select {
		case <-ctx.Done():
			return queries.Wait()
		case claim := <-p.claims:
			queries.Go(func() error { return p.yield(claim) })
			<-ctx.Done()
			continue
		case <-p.called: // without delay, because this member may be serving an empty store in place of the caller's
			p.askCallers(ctx, queries)
			continue
		case <-ticker.C():
		}
		p.askOthers(ctx, queries)
		if p.locating.CompareAndSwap(false, true) {
			queries.Go(func() error {
				defer p.locating.Store(false)
				return p.checkOwn(ctx)
			})
		}
	}
}

// askOthers brings the table up to date, and starts the queries that are due.
func (p *Prober) askOthers(ctx context.Context, queries *errgroup.Group) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.followMembers()
	p.publish()
	for _, o := range p.table {
		p.startQuery(ctx, queries, o)
	}
}

// askCallers starts the first query of each new caller.
func (p *Prober) askCallers(ctx context.Context, queries *errgroup.Group) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.table {
		if o.caller && o.relation == unknown {
			p.startQuery(ctx, queries, o)
		}
	}
}

// startQuery asks an address if that is due. The caller holds mu.
func (p *Prober) startQuery(ctx context.Context, queries *errgroup.Group, o *occupant) {
	if to := o.target; !o.asking && !time.Now().Before(o.notBefore) {
		o.asking = true
		queries.Go(func() error { p.record(o, p.ask(ctx, to)); return nil })
	}
}

// followMembers watches a member's URL for as long as the member is absent. A configured URL that has been a member's is
// thus dropped with that member, because another cluster may get the address before the flag is updated.
func (p *Prober) followMembers() {
	t, absent := p.Reconciler.Tracker, map[string]bool{}
	for _, m := range t.Views.Members().Members() {
		for _, url := range m.PeerURLs {
			p.table[url] = cmp.Or(p.table[url], &occupant{})
			p.table[url].target = target{url: url, holder: m}
			absent[url] = m.ID != t.Self.GetId() && t.Transport.ActiveSince(m.ID).IsZero()
		}
	}
	maps.DeleteFunc(p.table, func(url string, o *occupant) bool { return o.holder.ID != 0 && !absent[url] })
}

func (p *Prober) record(o *occupant, got answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o.asking = false; got.incomplete && o.relation >= unrelated && o.misses < missesMax {
		o.misses++
		return
	}
	o.answer, o.misses = got, 0
	switch {
	case o.caller && got.relation != fork:
		delete(p.table, o.url)
	case got.relation == sameGeneration && o.holder.ID == 0:
		o.notBefore = time.Now().Add(aliasInterval)
	}
	p.publish()
}

// checkOwn repeats the check for a copy that precedes the start, because the member may have been down then. A leader
// reaches the listed URLs, so the check is needed only without a leader, or while those may lead to another process.
func (p *Prober) checkOwn(ctx context.Context) error {
	t := p.Reconciler.Tracker
	state := t.Views.State()
	if state == nil || state.GenerationPending() {
		return nil
	}
	self := Identity{MemberID: t.Self.GetId(), Generation: state.Generation(), RunID: p.Reconciler.RunID, Index: state.Index}
	for _, m := range state.Members.Members() {
		if m.ID == self.MemberID {
			self.PeerURLs = m.PeerURLs
		} else {
			self.Others = append(self.Others, t.Client.URLsOf(m)...)
		}
	}
	if len(self.PeerURLs) == 0 || len(self.Others) == 0 || t.Raft.Status().Leader != 0 && slices.Equal(p.ownURLs, self.PeerURLs) {
		return nil
	}
	switch found := t.Client.Locate(ctx, self); {
	case found.Other:
		return p.Copied(self.MemberID, found.PeerURLs)
	case found.Self:
		p.ownURLs = found.PeerURLs
	}
	return nil
}

// publish updates the Findings from the table, and logs their changes. The caller holds mu.
func (p *Prober) publish() {
	log, before, now := p.Reconciler.Tracker.Log, p.Findings(), summarize(p.table, p.Reconciler)
	if now == before {
		return
	}
	p.findings.Store(&now)
	p.Changed()
	if now.Stranger != "" && now.Stranger != before.Stranger {
		log.Warn("an address of this cluster leads to another one", "warning", now.Stranger)
	}
	switch now.Conflict {
	case before.Conflict:
	case "":
		p.logged = rate.Sometimes{}
		log.Info("no listed peer belongs to another generation any more")
	default:
		p.logged.Interval = time.Minute // the text changes with each write
		p.logged.Do(func() { log.Error("two generations run on the listed peers", "conflict", now.Conflict) })
	}
}
