package peers

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/services/clock"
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
// if another one answers as this member.
type Prober struct {
	Reconciler *MembershipReconciler
	// Configured are the URLs to watch besides those of the member list.
	Configured []string
	// Copied returns the error for a process whose member runs in another process, at the URLs.
	Copied func(memberID uint64, peerURLs []string) error
	// Changed is called when the Findings have changed.
	Changed func()

	findings atomic.Pointer[Findings]
	logged   rate.Sometimes

	mu sync.Mutex
	// callers are the URLs that callers of other clusters have given as theirs.
	callers map[string]bool
}

// occupant is what the Prober knows of one URL.
type occupant struct {
	answer
	// asking is set while a query is in progress, and misses counts the last queries that were not answered.
	asking    bool
	misses    int
	notBefore time.Time
}

// Findings returns what the last queries have shown.
func (p *Prober) Findings() Findings {
	if f := p.findings.Load(); f != nil {
		return *f
	}
	return Findings{}
}

// Called records the URLs of a caller of another cluster or generation.
func (p *Prober) Called(urls []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.callers == nil {
		p.callers = map[string]bool{}
	}
	if len(urls) > 0 && len(p.callers) < callersMax {
		p.callers[urls[0]] = true
	}
}

// Run asks each address once a second until ctx ends. Each has its own pace, because some may be silent.
// It returns the result of Copied if this process is a copy.
func (p *Prober) Run(ctx context.Context) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ticker := clock.Boottime{}.NewTicker(probeInterval)
	defer ticker.Stop()
	// A query runs in its own goroutine, and returns a function that records its result in this one.
	results := make(chan func() error)
	start := func(query func() (record func() error)) {
		asking.Go(func() {
			select {
			case results <- query():
			case <-ctx.Done():
			}
		})
	}
	table, own := map[string]*occupant{}, &ownAddress{urls: p.Reconciler.FlagURLs}
	for {
		select {
		case <-ctx.Done():
			return nil
		case record := <-results:
			if err := record(); err != nil {
				return err
			}
		case <-ticker.C():
			p.askOthers(ctx, table, start)
			p.askOwn(ctx, own, start)
		}
		p.publish(summarize(table, p.Reconciler))
	}
}

// askOthers makes table hold the URLs to watch, and starts the queries that are due.
func (p *Prober) askOthers(ctx context.Context, table map[string]*occupant, start func(func() func() error)) {
	targets := p.targets()
	maps.DeleteFunc(table, func(url string, _ *occupant) bool { _, watched := targets[url]; return !watched })
	for url, to := range targets {
		if table[url] == nil {
			table[url] = &occupant{}
		}
		o := table[url]
		if o.asking || time.Now().Before(o.notBefore) {
			continue
		}
		o.asking = true
		start(func() func() error {
			got := p.ask(ctx, to)
			return func() error { p.record(o, to, got); return nil }
		})
	}
}

func (p *Prober) record(o *occupant, to target, got answer) {
	if o.asking = false; got.incomplete && o.relation >= unrelated && o.misses < missesMax {
		o.misses++
		return
	}
	o.answer, o.misses = got, 0
	switch {
	case to.caller && got.relation != fork:
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.callers, to.url)
	case got.relation == sameGeneration && to.holder.ID == 0:
		o.notBefore = time.Now().Add(aliasInterval)
	}
}

// targets returns the addresses to ask, by URL.
func (p *Prober) targets() map[string]target {
	t, targets := p.Reconciler.Tracker, map[string]target{}
	p.mu.Lock()
	for url := range p.callers {
		targets[url] = target{url: url, caller: true}
	}
	p.mu.Unlock()
	for _, url := range p.Configured {
		targets[url] = target{url: url}
	}
	for _, m := range t.Views.Members().Members() {
		connected := m.ID == t.Self.GetId() || !t.Transport.ActiveSince(m.ID).IsZero()
		for _, url := range m.PeerURLs {
			if delete(targets, url); !connected {
				targets[url] = target{url: url, holder: m}
			}
		}
		// If the member is removed, another cluster may get its address before the flag is updated.
		p.Configured = slices.DeleteFunc(p.Configured, func(url string) bool { return slices.Contains(m.PeerURLs, url) })
	}
	return targets
}

// ownAddress is what the Prober knows of this member's listed URLs.
type ownAddress struct {
	// urls are known to lead to this process.
	urls   []string
	asking bool
}

// askOwn repeats the check for a copy that precedes the start, because the member may have been down then. A leader
// reaches the listed URLs, so the check is needed only without a leader, or while those may lead to another process.
func (p *Prober) askOwn(ctx context.Context, own *ownAddress, start func(func() func() error)) {
	t := p.Reconciler.Tracker
	state := t.Views.State()
	if own.asking || state == nil || state.GenerationPending() {
		return
	}
	self := Identity{MemberID: t.Self.GetId(), Generation: state.Generation(), RunID: p.Reconciler.RunID, Index: state.Index}
	for _, m := range state.Members.Members() {
		if m.ID == self.MemberID {
			self.PeerURLs = m.PeerURLs
		} else {
			self.Others = append(self.Others, t.Client.URLsOf(m)...)
		}
	}
	if len(self.PeerURLs) == 0 || len(self.Others) == 0 || t.Raft.Status().Leader != 0 && slices.Equal(own.urls, self.PeerURLs) {
		return
	}
	own.asking = true
	start(func() func() error {
		found := t.Client.Locate(ctx, self)
		return func() error {
			if own.asking = false; found.Other {
				return p.Copied(self.MemberID, found.PeerURLs)
			} else if found.Self {
				own.urls = found.PeerURLs
			}
			return nil
		}
	})
}

func (p *Prober) publish(now Findings) {
	log, before := p.Reconciler.Tracker.Log, p.Findings()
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
