package sim

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs/faultfs"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// fleet is a world whose machines are created by hosts with --auto-membership.
type fleet struct {
	*world
	broken    brokenRule
	hosts     []*host
	operator  *host
	cut       map[[2]*host]bool
	connected map[[2]uint64]uint64 // when one member last had a connection to another
	// vacated has the URLs that a host has left, and whether they refuse connections yet.
	vacated map[string]bool
	// wanted is the size that the operator is asking for, and size the last confirmed one, or 0 during a resize.
	wanted, size int
	count        map[string]int
}

func (*fleet) names(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("m", i+1))
	}
	return names
}

func (f *fleet) listOf(n int) (listed []member.Member) {
	for i, name := range f.names(n) {
		listed = append(listed, member.Member{ID: uint64(i + 1), Name: name, PeerURLs: []string{"http://" + name}})
	}
	return listed
}

func (f *fleet) list() *member.List { return f.check.oracle.View().Members }

func (f *fleet) addHost(name, url string, listed int) *host {
	h := &host{f: f, name: name, url: url, listed: f.listOf(listed)}
	h.start(h.act)
	f.hosts = append(f.hosts, h)
	return h
}

// at returns the host that a URL reaches: the first that has it.
func (f *fleet) at(url string) *host { return f.find(func(h *host) bool { return h.url == url }) }

// holder returns the host that has usable data of a member.
func (f *fleet) holder(id uint64) *host {
	return f.find(func(h *host) bool { return h.m != nil && h.m.id == id && !h.m.gone })
}

func (f *fleet) find(match func(*host) bool) *host {
	if i := slices.IndexFunc(f.hosts, match); i >= 0 {
		return f.hosts[i]
	}
	return nil
}

func (f *fleet) newMachine(id uint64, founder bool) *machine {
	i, used := slices.BinarySearchFunc(f.members, id, func(m *machine, id uint64) int { return cmp.Compare(m.id, id) })
	if used {
		f.fail("a second data directory takes the ID %d: %v", id, f.hosts)
	}
	m := &machine{w: f.world, id: id, fs: faultfs.New(f.seed ^ id<<32), tick: tickMoments, nextTick: f.now + 1}
	for _, first := range f.listOf(f.faults.Voters) {
		data, _ := (&journalv1.MemberContext{Version: member.ContextVersion, MemberId: first.ID, Name: first.Name, PeerUrls: first.PeerURLs}).MarshalVT()
		if founder {
			m.peers = append(m.peers, raft.Peer{ID: first.ID, Context: data})
		}
	}
	m.db = checked{f.openDB(m), m}
	f.members, f.nextFault = slices.Insert(f.members, i, m), f.later(f.faults.Every)
	delete(f.net.queue, id)
	m.start()
	return m
}

// report is the result of Inspect.
func (f *fleet) report(from *host, url string) automember.Report {
	switch h := f.at(url); {
	case h == nil && f.refuses(url):
		return automember.Report{Problem: "refused", Refused: true}
	case h == nil, f.cut[[2]*host{from, h}], h.runs() && f.now < h.m.pausedUntil:
		return automember.Report{Problem: "timeout", Refused: f.broken == silenceIsDeath}
	case h.waiting != nil:
		return automember.Report{InspectResponse: &peerv1.InspectResponse{Ticket: h.waiting.DirID, Plan: h.waiting.BootstrapClusterID(), Empty: h.m == nil && !h.setAside}}
	case h.runs():
		status := h.m.raft.Status()
		leader, _ := h.m.node.Members().Get(status.Leader)
		return automember.Report{InspectResponse: &peerv1.InspectResponse{
			Ticket: h.dirID, Founders: h.founders, ClusterId: member.ClusterID(f.listOf(f.faults.Voters)), MemberId: h.m.id,
			Term: status.Term, Leader: status.Leader, LeaderUrls: leader.PeerURLs, Faulty: h.damaged,
		}}
	default:
		h.lastDown = f.now
		return automember.Report{Problem: "refused", Refused: true}
	}
}

// refuses reports whether a URL without a host refuses connections. All vacated ones do at the end of a run.
func (f *fleet) refuses(url string) bool {
	refuses, vacated := f.vacated[url]
	return refuses || vacated && f.healed
}

// links counts a tick as an election timeout, so that outages are long enough within a short run.
func (f *fleet) links(leader *host, list *member.List, index uint64) map[uint64]automember.Link {
	progress, _ := leader.m.raft.Peers(context.Background())
	links := map[uint64]automember.Link{}
	for _, m := range list.Members() {
		h, pair := f.holder(m.ID), [2]uint64{leader.m.id, m.ID}
		connected := h != nil && h.runs() && !f.cut[[2]*host{leader, h}]
		if connected || f.connected[pair] == 0 {
			f.connected[pair] = f.now
		}
		links[m.ID] = automember.Link{
			Connected: connected, DownTimeouts: int((f.now - f.connected[pair]) / tickMoments), CaughtUp: progress[m.ID].Match >= index,
		}
	}
	return links
}

// operate runs the resize command.
func (f *fleet) operate() {
	wanted, o := f.wanted, f.operator
	if wanted == f.size {
		return
	}
	f.size = 0
	if leader, _ := o.inspect(o, o.seeds()).Leader(); leader != nil {
		if _, ok := o.ask(leader, &peerv1.ReconcileRequest{Goal: automember.Resize, Names: f.names(wanted)}); ok {
			f.size = wanted
		}
	}
}

// advance runs the members for a few moments, and then some of the hosts for one step.
func (f *fleet) advance() {
	clear(f.net.cut)
	for pair := range f.cut {
		if a, b := pair[0].m, pair[1].m; a != nil && b != nil {
			f.net.cut[[2]uint64{a.id, b.id}] = true
		}
	}
	f.run(f.now+1+f.rng.Uint64N(tickMoments/3), func() bool { return false })
	for _, h := range append(slices.Clone(f.hosts), f.operator) {
		if h.damaged && h.runs() {
			h.m.raft.SetCondition(raftnode.Condition{Fault: store.ErrCorrupt})
			f.faults.Reports = true // a damaged leader chooses its successor by them
		}
		if f.now >= h.downUntil && f.rng.IntN(4) > 0 && (!h.runs() || f.now >= h.m.pausedUntil) {
			h.resume()
		}
	}
	f.checkList()
}

// disturb injects one of the faults that concern hosts.
func (f *fleet) disturb(reckless bool) {
	h := f.hosts[f.rng.IntN(len(f.hosts))]
	mayLose := h.m == nil || f.mayLose(h, reckless)
	switch k := f.rng.IntN(16); {
	case k < 3 && mayLose:
		h.abandonData()
		if h.m, h.founders, h.damaged = nil, nil, false; f.broken != dirIDSurvivesWipe {
			h.dirID = 0
		}
		h.restart(f.rng.Uint64N(tickMoments))
	case k == 3 && mayLose && h.m != nil:
		if h.damaged = true; f.rng.IntN(2) == 0 { // found at a start
			h.abandonData()
			h.restart(0)
		}
	case k < 7:
		h.restart(oneOf[uint64](f.rng, 0, 1, 20) * tickMoments)
	case k < 9:
		for _, other := range f.hosts {
			if other != h {
				f.cut[[2]*host{other, h}], f.cut[oneOf(f.rng, [2]*host{other, h}, [2]*host{h, other})] = true, true
			}
		}
	case k == 9 && len(f.hosts) < votersMax+2 && len(h.listed) > 1: // a duplicate, which may claim the same URL
		f.addHost(h.name, oneOf(f.rng, h.url, fmt.Sprint("http://twin", f.now)), len(h.listed))
	case k == 10 && h.runs() && f.list().Changes() > uint64(f.faults.Voters) && !f.shared(h):
		f.vacated[h.url] = f.rng.IntN(2) == 0
		h.url = fmt.Sprint("http://moved", f.now)
		h.restart(0)
	case k == 11:
		f.wanted = oneOf(f.rng, 1, 3, 3, votersMax)
	default:
		clear(f.cut)
	}
}

// shared reports whether a duplicate would take over the host's URL if it moved. All listed URLs could then lead to
// empty directories, and a new cluster would be the right outcome.
func (f *fleet) shared(h *host) bool {
	return f.find(func(o *host) bool { return o != h && o.url == h.url }) != nil
}

// mayLose reports whether the host's data may be lost. Even a reckless run keeps that of one initial member, because
// otherwise a new cluster is the right outcome.
func (f *fleet) mayLose(h *host, reckless bool) bool {
	return slices.ContainsFunc(f.hosts[:f.faults.Voters], func(o *host) bool { return o != h && o.m != nil }) && (reckless || f.recoverable(h))
}

// recoverable reports whether the voters with intact data, apart from one host, are a quorum of each list in use.
func (f *fleet) recoverable(without *host) bool {
	lists := []*member.List{f.list()}
	for _, h := range f.hosts {
		if !h.runs() {
			continue
		}
		if m, listed := f.list().Get(h.m.id); listed && !m.Learner {
			lists = append(lists, h.m.node.Members())
		}
	}
	return !slices.ContainsFunc(lists, func(list *member.List) bool {
		intact := 0
		for _, m := range list.Members() {
			if h := f.holder(m.ID); h != nil && h != without && !m.Learner && !h.damaged {
				intact++
			}
		}
		voters, _ := list.Voters()
		return voters > 0 && intact <= voters/2
	})
}

func newFleet(seed uint64, faults Faults, broken brokenRule, count map[string]int) *fleet {
	f := &fleet{
		world: &world{}, broken: broken, count: count, wanted: votersMax, size: votersMax,
		cut: map[[2]*host]bool{}, connected: map[[2]uint64]uint64{}, vacated: map[string]bool{},
	}
	voters := faults.Voters
	faults.Voters, faults.Members, faults.Partition, faults.OneWay = 0, 0, 0, 0 // the fleet does these
	f.init(seed, faults, none, inMemory)
	f.faults.Voters, f.nextID, f.nextFault = voters, math.MaxUint64, math.MaxUint64
	for i, m := range f.listOf(votersMax) {
		if i < voters {
			f.addHost(m.Name, m.PeerURLs[0], voters)
		} else { // a scale-up, while the initial members keep their list
			f.addHost(m.Name, m.PeerURLs[0], votersMax).downUntil = f.later(autoTicks * tickMoments / 2)
		}
	}
	f.operator = &host{f: f, listed: f.listOf(votersMax)}
	f.operator.start(f.operate)
	return f
}
