package sim

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// task is sequential code that the simulation interleaves with all else, and may kill, at each call of yield.
type task struct {
	resume func() (struct{}, bool)
	kill   func()
	yield  func()
}

type taskKilled struct{}

func (t *task) start(body func()) {
	t.resume, t.kill = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if p := recover(); p != nil && p != (taskKilled{}) {
				panic(p)
			}
		}()
		t.yield = func() {
			if !yield(struct{}{}) {
				panic(taskKilled{})
			}
		}
		for {
			body()
			t.yield()
		}
	})
}

// host is a supervised process with --auto-membership, and its data directory.
type host struct {
	task
	f         *fleet
	name, url string
	listed    []member.Member
	downUntil uint64
	lastDown  uint64 // the last time at which nothing listened

	// The data directory. m is nil while it has no log.
	dirID             uint64
	founders          []uint64
	m                 *machine
	damaged, setAside bool

	waiting *automember.Newcomer // set while the process is not a member
}

func (h *host) String() string {
	return fmt.Sprintf("(%s at %s, data of %v, running %t, damaged %t)", h.name, h.url, h.m, h.runs(), h.damaged)
}

func (h *host) runs() bool { return h.m != nil && h.m.up }

// restart ends the process, and starts it again after some time.
func (h *host) restart(after uint64) {
	h.kill()
	h.waiting, h.downUntil, h.lastDown = nil, h.f.now+after, h.f.now
	if h.m != nil {
		h.m.crash(false)
		h.m.restartAt = h.downUntil
	}
	h.start(h.act)
}

// abandonData stops the member for good.
func (h *host) abandonData() {
	if h.m != nil {
		h.m.gone = true
		h.m.crash(false)
	}
}

func (h *host) act() {
	switch {
	case h.m == nil || h.m.gone:
		h.enter()
	case h.m.up:
		h.keep()
	}
}

// enter is one round of package bootstrap.
func (h *host) enter() {
	if h.waiting == nil {
		h.takeDirID()
	}
	step := h.waiting.Decide(h.inspect(h, h.seeds()), true)
	if h.yield(); step.Founders != nil {
		h.founders = step.Founders
		h.yield()
		h.f.count["bootstrap"]++
		h.create(h.listed[slices.IndexFunc(h.listed, func(m member.Member) bool { return m.Name == h.name })].ID)
	}
	if step.Leader == nil {
		return
	}
	request := &peerv1.ReconcileRequest{Goal: automember.Join, Name: h.name, PeerUrls: []string{h.url}, Ticket: h.waiting.DirID}
	if h.m != nil {
		request.Goal = automember.Release
	}
	switch d, ok := h.ask(step.Leader, request); {
	case !ok:
	case d.Removed:
		h.dirID, h.waiting = 0, nil
	case h.m != nil:
		if !h.f.list().IsRemoved(h.m.id) {
			h.f.fail("%s sets the data of %v aside, which is not removed", h.name, h.m)
		}
		h.f.count["set aside"]++
		h.m, h.dirID, h.waiting, h.damaged, h.setAside = nil, 0, nil, false, true
	default:
		h.founders = nil
		h.create(h.dirID)
	}
}

func (h *host) takeDirID() {
	if h.dirID == 0 || h.m != nil {
		h.dirID = automember.DirID(h.f.rng.Uint64N(1<<38) + 1)
	}
	h.waiting = &automember.Newcomer{Name: h.name, DirID: h.dirID, Listed: h.listed}
	if h.m != nil || h.setAside {
		h.waiting.JoinOnly = "it has data"
	}
}

func (h *host) create(id uint64) {
	h.waiting, h.m = nil, h.f.newMachine(id, h.founders != nil)
}

// seeds returns the listed URLs. At the end of a run, the operator brings all lists up to date.
func (h *host) seeds() (urls []string) {
	for _, m := range h.listed {
		urls = append(urls, m.PeerURLs...)
	}
	for _, other := range h.f.hosts {
		if h.f.healed && !slices.Contains(urls, other.url) {
			urls = append(urls, other.url)
		}
	}
	return urls
}

// keep is one round of peers.MembershipReconciler and of the leader's clean-up.
func (h *host) keep() {
	f, m := h.f, h.m
	if slices.ContainsFunc(f.hosts, func(o *host) bool { return o.runs() && !f.cut[[2]*host{h, o}] && o.m.node.Members().IsRemoved(m.id) }) {
		h.abandonData()
		return
	}
	if m.raft.Status().Leader == m.id {
		c := &automember.Cluster{List: m.node.Members()}
		c.Links = f.links(h, c.List, 0)
		h.execute(c.CleanUp(), f.now)
	}
	if !m.up {
		return
	}
	self, listed := m.node.Members().Get(m.id)
	goal := automember.Self{Current: listed, Voter: listed && !self.Learner, Moved: listed && self.PeerURLs[0] != h.url, Damaged: h.damaged}.Goal()
	if goal == automember.None {
		return
	}
	if leader, _ := h.inspect(h, append(h.seeds(), h.url)).Leader(); leader != nil {
		h.ask(leader, &peerv1.ReconcileRequest{Goal: goal, Name: h.name, PeerUrls: []string{h.url}, Ticket: h.dirID, MemberId: m.id})
	}
}

// inspect makes one round of calls from a host, each at another time.
func (h *host) inspect(from *host, urls []string) automember.Reports {
	reports := automember.Reports{}
	for _, i := range h.f.rng.Perm(len(urls)) {
		if h.f.rng.IntN(2) == 0 {
			h.yield()
		}
		reports[urls[i]] = h.f.report(from, urls[i])
	}
	return reports
}

// ask runs the leader's side of a request. ok is false if the caller has to ask again.
func (h *host) ask(named *automember.Report, request *peerv1.ReconcileRequest) (d automember.Decision, ok bool) {
	f, began := h.f, h.f.now
	l := f.at(named.GetLeaderUrls()[0])
	if h.m != nil && named.GetLeader() == h.m.id {
		l = h
	}
	if l == nil || !l.runs() || f.cut[[2]*host{h, l}] {
		return d, false
	}
	m, run, term := l.m, l.m.run, l.m.raft.Status().Term
	leads := func() bool {
		return m.up && m.run == run && m.raft.Status().Leader == m.id && m.raft.Status().Term == term
	}
	if !leads() || !h.linearize(m, leads) {
		return d, false
	}
	c, index := &automember.Cluster{Leader: m.id, List: m.node.Members(), LearnersMax: 1, Names: f.names(votersMax)}, m.raft.Status().Applied
	urls := slices.Clone(request.GetPeerUrls())
	for _, listed := range c.List.Members() {
		urls = append(urls, listed.PeerURLs...)
	}
	if c.Reports = h.inspect(l, urls); !leads() {
		return d, false
	}
	c.Links = f.links(l, c.List, index)
	if d = c.Decide(request); d.Barrier && (!h.commitEmpty(m, leads) || m.node.Members().Changes() != c.List.Changes()) {
		return d, false
	}
	if h.yield(); leads() && m.node.Members() == c.List {
		l.execute(d, began)
	}
	h.yield()
	return d, d.Member == nil && d.Wait == "" && !f.cut[[2]*host{l, h}]
}

func (h *host) linearize(m *machine, leads func() bool) bool {
	read := m.stepper.JoinRead()
	defer read.Leave()
	for ; leads(); h.yield() {
		if index, known := read.Index(); known && m.raft.Status().Applied >= index {
			return true
		}
	}
	return false
}

func (h *host) commitEmpty(m *machine, leads func() bool) bool {
	position, err := proposer{m}.Propose(context.Background(), nil)
	for ; err == nil && leads(); h.yield() {
		if m.raft.Status().Applied >= position.Index {
			return true
		}
	}
	return false
}

// execute carries out a decision for which this leader has observed the cluster since began.
func (h *host) execute(d automember.Decision, began uint64) {
	if len(d.Successors) > 0 {
		if err := h.m.stepper.HandOverTo(d.Stays); err != nil {
			h.m.ended(err)
		}
	}
	if d.Member == nil {
		return
	}
	f := h.f
	f.checkChange(d, h.m.node.Members(), began)
	f.note(h.m, evMember, uint64(d.Kind), d.Member.GetMemberId(), 0)
	h.m.packer.StartChange(context.Background(), func(id uint64) (raftpb.ConfChangeI, error) {
		d.Member.Id = id
		return member.ConfChange(d.Kind, d.Member)
	}, func(o propose.Outcome) {
		if f.check.changed(d.Member, o); o.Err == nil {
			f.count[d.Why]++
		}
	})
}
