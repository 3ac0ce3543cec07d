package decider_test

import (
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/sequencer"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// process is a named instance across its restarts.
type process struct {
	world *world
	name  string

	// starts numbers the current run. Events of earlier runs are dropped.
	starts uint64
	up     bool
	cut    bool
	deaf   bool // receives no lease changes, although its heartbeats are confirmed
	// unreachable keeps the process out of the view while another is in it. Clients still reach it.
	unreachable bool
	contact     assignment.Contact
	paused      time.Duration
	instance    *feedv1.Instance
	core        *decider.Core
	follower    sequencer.Follower
	// timing is what the process takes to be the cluster's. The leader always has the default one, as a release
	// without timing does. distance delays each confirmation.
	timing   timing.Model
	distance time.Duration
	// The instance's own clock.
	rate   float64
	offset time.Duration

	startedAt time.Duration
	// joined is set once the table is loaded and heartbeats have begun.
	joined, leaving bool

	deciding  int
	recording bool
	clearing  bool
	reading   bool
	behind    time.Duration
	// wall is the error of the machine's wall clock. It affects only the incarnation.
	wall time.Duration
}

func (p *process) clock() time.Duration {
	return p.offset + time.Duration(float64(p.world.now)*p.rate)
}

func (p *process) start() {
	w := p.world
	p.starts++
	p.up, p.reading, p.deciding, p.behind = true, false, 0, -1
	p.recording, p.clearing = false, false
	p.startedAt, p.joined, p.leaving = w.now, false, false
	p.rate = 1 + rateOff*(2*w.rand.Float64()-1)
	p.offset = w.between(time.Hour, 100*time.Hour)
	p.instance = &feedv1.Instance{Name: p.name, Incarnation: w.incarnation(p)}
	p.core, p.follower = decider.New(p.instance, w.checkpointEvery, assignment.DriftDefault), sequencer.Follower{}
	p.contact = assignment.Contact{}
	if p.setTiming(0); w.faults && w.chance(30) {
		p.setTiming(w.between(time.Second, 10*time.Second))
	}
	p.read()
	p.every(0, 500*time.Millisecond, p.beat)
	p.every(w.between(0, 100*time.Millisecond), decider.TickEvery-5*time.Millisecond, p.tick)
}

func (p *process) setTiming(election time.Duration) {
	p.timing, p.distance = timing.Model{Election: election}, p.world.between(0, election/4)
	p.core.SetTiming(p.timing)
}

// when calls do as soon as the process is not paused, unless it has restarted by then.
func (p *process) when(do func()) {
	start := p.starts
	if wait := p.paused - p.world.now; wait > 0 {
		p.world.after(wait, func() {
			if p.starts == start {
				p.when(do)
			}
		})
		return
	}
	if p.up {
		do()
	}
}

func (p *process) every(first, period time.Duration, do func()) {
	start := p.starts
	var again func()
	again = func() {
		p.when(func() {
			if p.starts != start {
				return
			}
			do()
			p.world.after(period, again)
		})
	}
	p.world.after(first, again)
}

func (p *process) pause(d time.Duration) { p.paused = max(p.paused, p.world.now+d) }

func (p *process) crash(down time.Duration) {
	if !p.up {
		return
	}
	p.up = false
	if !p.cut {
		p.disconnect()
	}
	p.world.after(down, p.start)
}

// disconnect makes the leader notice a closed connection, whether or not the process is alive.
func (p *process) disconnect() { p.world.closed[p.instance.GetIncarnation()] = p.world.now }

// leave hands the leases over, reports that once, and starts again later.
func (p *process) leave(down time.Duration) {
	p.when(func() {
		if p.leaving {
			return
		}
		p.leaving = true
		start := p.starts
		p.world.after(max(p.core.PrepareLeave(p.clock()), 0), func() {
			if p.starts == start {
				p.when(func() { p.handOver(down) })
			}
		})
	})
}

func (p *process) handOver(down time.Duration) {
	p.core.PrepareLeave(p.clock())
	p.awaitHandover(p.world.now+900*time.Millisecond, func() {
		p.core.Leave()
		instance := p.instance
		p.toCluster(func() {
			if p.world.majority {
				p.world.heard[instance.GetIncarnation()] = heard{instance, p.world.now, true}
				p.world.decideView()
			}
		})
		p.crash(down)
	})
}

// awaitHandover calls done when the checkpoints of a handover are committed, or at a deadline.
func (p *process) awaitHandover(deadline time.Duration, done func()) {
	if p.core.HandoverPending() == 0 || p.world.now >= deadline {
		done()
		return
	}
	p.tick()
	start := p.starts
	p.world.after(10*time.Millisecond, func() {
		if p.starts == start {
			p.when(func() { p.awaitHandover(deadline, done) })
		}
	})
}

// toCluster and toProcess are the network.
func (p *process) toCluster(do func()) {
	if d, ok := p.world.delay(); ok && !p.cut {
		p.world.after(d, do)
	}
}

func (w *world) toProcess(p *process, do func()) {
	if !p.deaf {
		w.toStart(p, p.starts, do)
	}
}

// toStart delivers a response only to the run that sent the request.
func (w *world) toStart(p *process, start uint64, do func()) {
	if p.starts != start {
		return
	}
	if d, ok := w.delay(); ok && !p.cut {
		w.after(d, func() {
			if p.starts == start {
				p.when(do)
			}
		})
	}
}

func (p *process) beat() {
	if !p.joined {
		return
	}
	w, sent, instance, start := p.world, p.clock(), p.instance, p.starts
	p.toCluster(func() {
		if h := w.heard[instance.GetIncarnation()]; h.leaving || !w.majority {
			return
		}
		w.heard[instance.GetIncarnation()] = heard{instance, w.now, false}
		w.decideView()
		// The round begins after the heartbeat arrived, and the response has the view applied at its end.
		w.after(w.between(0, 50*time.Millisecond), func() {
			if !w.majority {
				return
			}
			confirmation := assignment.Confirmation{
				Sent: sent, LeaseMembership: w.view, Sequence: w.sequence(), Removal: removal,
			}
			confirmation.Standby = !slices.ContainsFunc(w.view.GetInstances(), func(i *feedv1.Instance) bool { return i.GetName() == p.name }) && p.unreachable
			w.after(p.distance, func() {
				w.toStart(p, start, func() {
					p.follower.NoteHead(confirmation.Sequence)
					p.core.Confirmed(p.clock(), confirmation)
					p.contact.Confirmed(p.clock(), p.timing)
				})
			})
		})
	})
}

func (p *process) tick() {
	now := p.clock()
	p.core.Tick(now)
	p.core.Observe(now, assignment.Surroundings{Term: p.world.term})
	p.core.SetGrace(p.contact.Grace(now, p.timing))
	if p.deciding < 2 {
		if d := p.core.Decide(now, p.batchMax()); len(d.IDs) > 0 {
			p.deciding++
			p.propose(p.starts, d)
		}
	}
	p.checkpoints(now)
	for _, id := range p.core.Stopped(now, 5) {
		p.settle(id)
	}
	switch {
	case !p.follower.Behind() && p.joined:
		p.behind = -1
	case p.behind < 0:
		p.behind = now
	case now-p.behind > 150*time.Millisecond && !p.reading:
		p.read()
	}
}

// batchMax limits the leases of one call. With faults it is small, so that calls overlap.
func (p *process) batchMax() int {
	if p.world.faults {
		return 5
	}
	return 128
}

// read begins a read of the table.
func (p *process) read() {
	p.reading = true
	p.page(p.follower.Begin(), p.follower.Head())
	start := p.starts
	p.world.after(time.Second, func() {
		if p.starts == start {
			p.reading = false
		}
	})
}

// checkpoints records and clears checkpoints, with one call of each kind in flight. A call
// times out, and its proposal may still be applied late or twice.
func (p *process) checkpoints(now time.Duration) {
	limit := p.batchMax()
	if epoch, ids := p.core.Clears(limit); len(ids) > 0 && !p.clearing {
		p.clearing = true
		var entries []*feedv1.LeaseCheckpoint
		for _, id := range ids {
			entries = append(entries, &feedv1.LeaseCheckpoint{Id: id})
		}
		p.checkpoint(epoch, 0, entries, &p.clearing)
	}
	if p.recording {
		return
	}
	if epoch, sequence, entries := p.core.Checkpoints(now, limit); len(entries) > 0 {
		p.recording = true
		p.checkpoint(epoch, sequence, entries, &p.recording)
	}
}

func (p *process) checkpoint(epoch, sequence uint64, entries []*feedv1.LeaseCheckpoint, inFlight *bool) {
	w, instance, start := p.world, p.instance, p.starts
	apply := func() {
		if w.majority {
			w.checkpoint(instance, epoch, sequence, entries)
		}
	}
	p.toCluster(apply)
	if w.faults && w.chance(30) {
		w.after(w.between(0, 5*time.Second), apply)
	}
	took := 50 * time.Millisecond
	if w.faults {
		took = w.between(took, time.Second)
	}
	w.after(took, func() {
		if p.starts == start {
			*inFlight = false
		}
	})
}

// propose sends a decision until its outcome arrives. Calls do not overlap, but the proposal of an
// earlier call may still be applied late or twice.
func (p *process) propose(start uint64, d decider.Decision) {
	if p.starts != start || !p.up {
		return
	}
	if !p.core.Standing(d) {
		p.deciding--
		return
	}
	w, instance, settled := p.world, p.instance, false
	p.toCluster(func() {
		if !w.majority {
			return
		}
		outcomes, sequence := w.expire(instance, d), w.sequence()
		w.toStart(p, start, func() {
			if settled {
				return
			}
			settled = true
			p.deciding--
			p.follower.NoteHead(sequence)
			p.core.Outcome(p.clock(), d, outcomes)
		})
	})
	if w.faults && w.chance(15) {
		w.after(w.between(0, 5*time.Second), func() {
			if w.majority {
				w.expire(instance, d)
			}
		})
	}
	w.after(3*time.Second, func() {
		p.when(func() {
			if !settled {
				settled = true
				p.propose(start, d)
			}
		})
	})
}

func (p *process) hear(change *feedv1.LeaseChange) {
	p.apply(p.follower.Accept([]*feedv1.LeaseChange{change}))
}

func (p *process) apply(changes []*feedv1.LeaseChange) {
	epoch := p.core.Epoch()
	for _, change := range changes {
		if _, err := p.core.Apply(p.clock(), change, nil); err != nil {
			p.world.failf("%v", err)
		}
	}
	if p.core.Epoch() != epoch {
		p.beat()
	}
}

// page reads the next page of the table: a few leases at the current lease sequence.
func (p *process) page(build *sequencer.Build, least uint64) {
	w, start := p.world, p.starts
	p.toCluster(func() {
		if w.sequence() < least {
			return
		}
		limit := 24
		if w.faults {
			limit = 10
		}
		withAges := !w.faults || w.chance(70) // an older node reports none
		response := &consensusv1.LeaseTableResponse{Sequence: w.sequence(), LeaseMembership: w.view}
		if withAges {
			response.SettledInMs = new(uint32(max(max(w.settled, w.nodeStarted+removal)-w.now, 0).Milliseconds() + 1))
		}
		for id := build.After() + 1; id <= 24; id++ {
			if r := w.leases[id]; r != nil && len(response.Leases) == limit {
				response.More = true
			} else if r != nil {
				response.Leases = append(response.Leases, w.entry(id, r, withAges))
			}
		}
		if p.deaf {
			return
		}
		w.toStart(p, start, func() {
			build.Add(response)
			if !build.Done() {
				p.page(build, least)
				return
			}
			table, changes, _ := p.follower.Finish()
			if table != nil {
				p.core.Load(p.clock(), table)
			}
			p.apply(changes)
			p.reading = false
			if table != nil && !p.joined {
				p.joined = true
				p.beat()
			}
		})
	})
}

func (w *world) named(name string) *process {
	for _, p := range w.processes {
		if p.name == name {
			return p
		}
	}
	return nil
}
