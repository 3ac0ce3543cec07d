package decider_test

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

const (
	removal = 2 * time.Second
	// late is how long a lease may outlive its TTL without faults.
	late   = 2 * time.Second
	ttlMax = 8 * time.Second
	// rateOff is the largest difference between the rate of a process clock and the global one.
	rateOff = 0.005
	// checkpointEvery is so short that most leases get a checkpoint now and then.
	checkpointEvery = 2500 * time.Millisecond
)

// world is the consensus tier, the clients and the network between them.
type world struct {
	scheduler
	t    *testing.T
	seed uint64

	processes []*process
	faults    bool
	clients   bool
	// majority is whether the consensus tier has a quorum.
	majority bool

	// The replicated state.
	leases map[int64]*record
	// last holds the latest grant of each ID, even if that lease has ended.
	last    map[int64]*record
	changes []*feedv1.LeaseChange
	view    *feedv1.View
	// State local to the leader.
	heard map[uint64]heard
	led   time.Duration
	term  uint64
	// closed has the time at which each incarnation's connection closed.
	closed map[uint64]time.Duration
	// nodeStarted is when the leader's process started: it knows nothing of earlier times.
	nodeStarted time.Duration
	// settled is when no owner under an earlier view can acknowledge any more.
	settled time.Duration

	// refused counts decisions that met a lease granted after them.
	expired, refused, acknowledged int
	// recorded, cleared and late count checkpoints; late ones are rejected. stopped counts revokes with
	// a renewal block, and again counts those that overlapped a view change.
	recorded, cleared, late, stopped, again int

	tickets uint64
	// incarnations holds every incarnation used so far.
	incarnations map[uint64]bool
	// punctual checks each expiry against the bound that applies without faults.
	punctual bool
	// lifetimeMax, if set, is how long any lease may exist after its last renewal.
	lifetimeMax time.Duration
	// scenario is printed with a failure.
	scenario        string
	checkpointEvery time.Duration
}

// record is a lease and the state that the checks keep for it.
type record struct {
	ttl time.Duration
	// sequence is the lease sequence of the grant.
	sequence uint64
	alive    bool // its client still sends keepalives
	expired  bool
	// sent is when the last keepalive that was acknowledged left its client.
	sent time.Duration
	// renewed is when the last keepalive was acknowledged, or the grant applied.
	renewed time.Duration
	// remaining is the checkpointed TTL in seconds, and checkpointSequence the lease sequence of
	// the last checkpoint or clearing.
	remaining          int64
	checkpointSequence uint64
	// checkpointAt is when the checkpoint was committed, and checkpointSettled is world.settled at that time.
	checkpointAt, checkpointSettled time.Duration
	// stopped is the instance that had blocked renewals when a client revoked the lease, and epoch
	// is the epoch of that block.
	stopped *feedv1.Instance
	epoch   uint64
	// answered is when a client got the response to its revoke, or 0.
	answered time.Duration
	// to is the process that the client's proxy believes to be the owner.
	to *process
	// every is the time between its keepalives.
	every time.Duration
}

type heard struct {
	instance *feedv1.Instance
	at       time.Duration
	leaving  bool
}

// names holds the process names.
var names = []string{"a", "b", "c", "d"}

func newWorld(t *testing.T, seed uint64, faults bool) *world {
	t.Helper()
	w := newEmptyWorld(t, seed, faults, names, checkpointEvery)
	for id := int64(1); id <= 24; id++ {
		w.after(w.between(0, 5*time.Second), func() { w.grant(id) })
	}
	w.after(3*time.Second, w.injectFaults)
	return w
}

func newEmptyWorld(t *testing.T, seed uint64, faults bool, names []string, checkpointEvery time.Duration) *world {
	t.Helper()
	w := &world{
		rand: rand.New(rand.NewPCG(seed, 1)), t: t, seed: seed,
		faults: faults, clients: true, majority: true, checkpointEvery: checkpointEvery,
		term: 1, closed: map[uint64]time.Duration{},
		leases: map[int64]*record{}, last: map[int64]*record{}, view: &feedv1.View{}, heard: map[uint64]heard{}, incarnations: map[uint64]bool{},
	}
	for _, name := range names {
		w.addProcess(name)
	}
	w.checkLiveness()
	w.publish()
	return w
}

func (w *world) addProcess(name string) {
	p := &process{world: w, name: name}
	w.processes = append(w.processes, p)
	p.start()
}

func (w *world) sequence() uint64 { return uint64(len(w.changes)) }

// commit appends a change and publishes it.
func (w *world) commit(change *feedv1.LeaseChange) {
	change.Sequence = w.sequence() + 1
	w.changes = append(w.changes, change)
	for _, p := range w.processes {
		w.toProcess(p, func() { p.hear(change) })
	}
}

// publish announces the head of the sequence periodically, so that a lost last change is noticed.
func (w *world) publish() {
	for _, p := range w.processes {
		head := w.sequence()
		w.toProcess(p, func() { p.follower.NoteHead(head) })
	}
	w.after(100*time.Millisecond, w.publish)
}

func (w *world) grant(id int64) {
	switch {
	case !w.clients:
		return
	case w.leases[id] != nil || !w.majority:
		w.after(time.Second, func() { w.grant(id) })
		return
	}
	seconds := 2 + w.rand.Int64N(int64(ttlMax/time.Second)-1)
	r := w.add(id, time.Duration(seconds)*time.Second)
	r.every = w.between(100*time.Millisecond, r.ttl/3)
	w.after(r.every, func() { w.keepAlive(id, r) })
}

// add commits the grant of a lease.
func (w *world) add(id int64, ttl time.Duration) *record {
	r := &record{ttl: ttl, sequence: w.sequence() + 1, alive: true, sent: w.now, renewed: w.now}
	w.leases[id], w.last[id] = r, r
	w.commit(&feedv1.LeaseChange{Change: &feedv1.LeaseChange_Granted{Granted: &feedv1.LeaseGranted{Id: id, TtlS: int64(ttl / time.Second)}}})
	return r
}

// entry returns a row of the table. Like a node, it notices a checkpoint up to 50 ms late.
func (w *world) entry(id int64, r *record, withAge bool) *consensusv1.LeaseEntry {
	entry := &consensusv1.LeaseEntry{Id: id, TtlS: int64(r.ttl / time.Second), RemainingTtlS: r.remaining, GrantedSequence: r.sequence}
	if r.remaining > 0 && withAge {
		at, settled := r.checkpointAt+50*time.Millisecond, r.checkpointSettled
		if r.checkpointAt < w.nodeStarted {
			at, settled = w.nodeStarted, w.nodeStarted+removal
		}
		if r.remaining == entry.GetTtlS() {
			at = max(at, settled)
		}
		entry.CheckpointAgeMs = new((w.now - at).Milliseconds() - 1)
	}
	return entry
}

// remove revokes a lease. A client soon grants the ID again, often before messages about the old lease arrive.
func (w *world) remove(id int64, expired bool) {
	w.leases[id].expired = expired
	delete(w.leases, id)
	w.commit(&feedv1.LeaseChange{Change: &feedv1.LeaseChange_Revoked{Revoked: &feedv1.LeaseRevoked{Ids: []int64{id}, Expired: expired}}})
	soon := 200 * time.Millisecond
	if w.chance(30) {
		soon = 4 * time.Second
	}
	w.after(w.between(0, soon), func() { w.grant(id) })
}

// keepAlive simulates a client. It renews at the presumed owner, often long after the owner has
// changed, and eventually dies. Another client may revoke the lease at any time, sometimes through a
// proxy that cannot reach the owner.
func (w *world) keepAlive(id int64, r *record) {
	if w.leases[id] != r {
		return
	}
	if w.clients && w.majority && w.chance(4) {
		if p := r.to; p != nil && w.chance(60) {
			w.toStart(p, p.starts, func() { p.stop(id, r) })
			w.after(r.every, func() { w.keepAlive(id, r) })
			return
		}
		w.remove(id, false)
		// That proxy responds once every instance that may still acknowledge has seen the revoke.
		w.after(removal, func() {
			r.answered = w.now
			w.probe(id, r, w.now+3*time.Second)
		})
		return
	}
	r.alive = r.alive && w.clients && !w.chance(4)
	if r.alive {
		if owner := w.owner(id); r.to == nil || owner != nil && w.chance(20) {
			for _, q := range w.processes {
				if q.name == owner.GetName() {
					r.to = q
				}
			}
		}
		sent, p := w.now, r.to
		if d, ok := w.delay(); ok && p != nil {
			w.after(d, func() { p.when(func() { p.keepAlive(id, r, sent) }) })
		}
	}
	w.after(r.every, func() { w.keepAlive(id, r) })
}

func (w *world) owner(id int64) *feedv1.Instance {
	alive := make([]string, len(w.view.GetInstances()))
	for i, instance := range w.view.GetInstances() {
		alive[i] = instance.GetName()
	}
	if i := rendezvous.Owner(id, alive); i >= 0 {
		return w.view.GetInstances()[i]
	}
	return nil
}

// expire applies a decision and checks the guarantee.
func (w *world) expire(p *feedv1.Instance, d decider.Decision) []consensusv1.ExpireOutcome {
	outcomes := make([]consensusv1.ExpireOutcome, len(d.IDs))
	for i, id := range d.IDs {
		r, owner := w.leases[id], w.owner(id)
		switch {
		case r == nil:
			outcomes[i] = consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_FOUND
			continue
		case d.Epoch != w.view.GetEpoch() || owner == nil || owner.GetIncarnation() != p.GetIncarnation():
			outcomes[i] = consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_OWNER
			continue
		case r.sequence > d.Sequence:
			outcomes[i] = consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_OWNER
			w.refused++
			continue
		}
		outcomes[i] = consensusv1.ExpireOutcome_EXPIRE_OUTCOME_REVOKED
		if least := r.sent + time.Duration(float64(r.ttl)*(1-2*rateOff)); w.now < least {
			w.failf("lease %d of %v expired by %v under epoch %d, %v after the last acknowledged keepalive was sent",
				id, r.ttl, p, d.Epoch, w.now-r.sent)
		}
		if most := r.renewed + time.Duration(float64(r.ttl)*(1+2*rateOff)) + late; w.punctual && w.now > most {
			w.failf("lease %d of %v expired %v after the last keepalive was acknowledged, though nothing failed", id, r.ttl, w.now-r.renewed)
		}
		w.expired++
		w.remove(id, true)
	}
	return outcomes
}

// checkLiveness changes the view when a leader would, and checks lifetimeMax.
func (w *world) checkLiveness() {
	w.decideView()
	for id, r := range w.leases {
		if w.lifetimeMax > 0 && w.now-r.renewed > w.lifetimeMax {
			w.explain()
			w.failf("lease %d of %v still exists %v after its last renewal", id, r.ttl, w.now-r.renewed)
		}
	}
	w.after(100*time.Millisecond, w.checkLiveness)
}

func (w *world) decideView() {
	if !w.majority {
		return
	}
	next := &feedv1.View{Epoch: w.view.GetEpoch() + 1}
	present := map[string]bool{}
	for _, instance := range w.view.GetInstances() {
		stays, released := w.judge(instance)
		if stays {
			next.Instances = append(next.Instances, instance)
			present[instance.GetName()] = true
			continue
		}
		next.Departed = append(next.Departed, &feedv1.Departed{
			Name: instance.GetName(), Incarnation: instance.GetIncarnation(), Released: released,
		})
	}
	joined := 0
	for _, p := range w.processes {
		for _, h := range w.heard {
			same := slices.ContainsFunc(w.view.GetInstances(), func(i *feedv1.Instance) bool { return i.GetIncarnation() == h.instance.GetIncarnation() })
			active := !h.leaving && w.now-h.at <= removal && !w.vanished(h.instance)
			if h.instance == p.instance && !present[p.name] && !same && !w.replaced(p) && active {
				next.Instances = append(next.Instances, h.instance)
				joined++
			}
		}
	}
	if joined == 0 && len(next.GetDeparted()) == 0 {
		return
	}
	slices.SortFunc(next.Instances, func(a, b *feedv1.Instance) int { return cmp.Compare(a.GetName(), b.GetName()) })
	if joined > 0 && len(present) > 0 || slices.ContainsFunc(next.GetDeparted(), func(d *feedv1.Departed) bool { return !d.GetReleased() }) {
		w.settled = w.now + removal
	}
	w.view = next
	w.commit(&feedv1.LeaseChange{Change: &feedv1.LeaseChange_View{View: next}})
}

// replaced reports whether a process is unreachable and a reachable one is in the view.
func (w *world) replaced(p *process) bool {
	return p.unreachable && slices.ContainsFunc(w.view.GetInstances(), func(i *feedv1.Instance) bool { return !w.named(i.GetName()).unreachable })
}

// vanished reports whether an instance has sent no heartbeat since its connection closed.
func (w *world) vanished(instance *feedv1.Instance) bool {
	at, closed := w.closed[instance.GetIncarnation()]
	deadline := at + 250*time.Millisecond
	return closed && w.now > deadline && w.heard[instance.GetIncarnation()].at <= deadline
}

// elect starts a new leader, which has received no heartbeats.
func (w *world) elect() {
	clear(w.heard)
	w.led = w.now
	w.term++
}

// judge reports whether an instance stays in the view and, if not, whether its ownership lease has
// certainly ended.
func (w *world) judge(instance *feedv1.Instance) (stays, released bool) {
	h, ok := w.heard[instance.GetIncarnation()]
	last := max(w.led, h.at)
	connected := func(i *feedv1.Instance) bool { return !w.vanished(i) }
	switch {
	case ok && h.leaving:
		return false, true
	case w.now-last > removal+removal/10:
		return false, true
	case w.replaced(w.named(instance.GetName())):
		return false, false
	case w.vanished(instance) && slices.ContainsFunc(w.view.GetInstances(), connected):
		return false, false
	}
	for _, other := range w.heard {
		if other.instance.GetName() == instance.GetName() && other.instance.GetIncarnation() > instance.GetIncarnation() &&
			!other.leaving && w.now-other.at <= removal {
			return false, false
		}
	}
	return true, false
}

// checkpoint applies checkpoints as the consensus tier does.
func (w *world) checkpoint(p *feedv1.Instance, epoch, decided uint64, entries []*feedv1.LeaseCheckpoint) {
	for _, entry := range entries {
		if owner := w.owner(entry.GetId()); epoch != w.view.GetEpoch() || owner.GetIncarnation() != p.GetIncarnation() {
			return
		}
	}
	for _, entry := range entries {
		r := w.leases[entry.GetId()]
		switch {
		case r == nil:
			continue
		case entry.GetRemainingTtlS() > 0 && max(r.sequence, r.checkpointSequence) > decided:
			w.late++
			continue
		case entry.GetRemainingTtlS() > 0:
			w.recorded++
		default:
			w.cleared++
		}
		r.remaining, r.checkpointSequence = entry.GetRemainingTtlS(), w.sequence()+1
		r.checkpointAt, r.checkpointSettled = w.now, w.settled
		w.commit(&feedv1.LeaseChange{Change: &feedv1.LeaseChange_Checkpoint{Checkpoint: entry}})
	}
}

// incarnation returns an unused incarnation from the process's wall clock, which may have been set back.
func (w *world) incarnation(p *process) uint64 {
	number := uint64(max(0, 1000*time.Hour+w.now+p.wall))
	for w.incarnations[number] {
		number++
	}
	w.incarnations[number] = true
	return number
}
