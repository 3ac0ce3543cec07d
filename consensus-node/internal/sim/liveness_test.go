package sim

import (
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// diskFaults are the ways in which a disk can fail without an error.
var diskFaults = map[string]func(m *machine){
	"hangs":               func(m *machine) { m.hangsUntil = math.MaxUint64 },
	"syncs in 1.5 s":      func(m *machine) { m.ill = illness{sync: 1500 * time.Millisecond, oneIn: 1} },
	"syncs in 3 s":        func(m *machine) { m.ill = illness{sync: 3 * time.Second, oneIn: 1} },
	"blocks the database": func(m *machine) { m.ill = illness{blocked: true} },
}

// outage is a set of faults. It names the voters by their place: 0 is the leader, and the others follow in ID order.
type outage struct {
	voters int
	// disks has a bit for each voter with a disk fault, and links the bit from*voters+to for each link that is cut.
	disks, links uint64
}

func (o outage) cuts(from, to int) bool { return from != to && o.links>>(from*o.voters+to)&1 == 1 }

// leavesMajority reports whether a majority of the voters have working disks and reach each other.
func (o outage) leavesMajority() bool {
	for group := range uint64(1) << o.voters {
		works := bits.OnesCount64(group) > o.voters/2 && group&o.disks == 0
		for link := range o.voters * o.voters {
			from, to := link/o.voters, link%o.voters
			if group>>from&1 == 1 && group>>to&1 == 1 && o.cuts(from, to) {
				works = false
			}
		}
		if works {
			return true
		}
	}
	return false
}

func (o outage) begin(w *timedWorld, fail func(*machine)) {
	leader := int(w.leader().id) - 1
	at := func(place int) *machine { return w.members[(leader+place)%o.voters] }
	for from := range o.voters {
		if o.disks>>from&1 == 1 {
			fail(at(from))
		}
		for to := range o.voters {
			w.net.cut[[2]uint64{at(from).id, at(to).id}] = o.cuts(from, to)
		}
	}
}

// requireWrites fails unless a write succeeds in every 10 T of the outage.
func (o outage) requireWrites(t *testing.T, seed uint64, avoidDegraded bool, fail func(*machine)) {
	t.Helper()
	tune := func(f *Faults) {
		f.Voters, f.AvoidDegraded, f.EarlyCommit = o.voters, avoidDegraded, seed%2 == 0
		f.RequestTimeout = uint64(timing.Model{}.Request() / f.Moment)
	}
	withTunedWorld(t, seed, tune, func(w *timedWorld) {
		w.pause = 500 * time.Millisecond
		o.begin(w, fail)
		calls, since := w.operations, w.now
		for range 250 {
			w.runFor(tickTime)
			if w.check.newestAcknowledged > calls {
				calls, since = w.operations, w.now
			}
			require.Less(t, w.now-since, w.moments(10*time.Second),
				"no write succeeds; seed %d, disks %b, links %b, AvoidDegraded %t", seed, o.disks, o.links, avoidDegraded)
		}
	})
}

// Three voters get every set of one-way link faults that leaves a majority beside one failing disk.
func TestAWorkingMajorityOfThreeServes(t *testing.T) {
	fullRunOnly(t)
	const voters, ownLinks = 3, 0b100_010_001
	for name, fail := range diskFaults {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, 1, func(seed uint64) {
				for links := range uint64(1) << (voters * voters) {
					for _, disks := range []uint64{0b01, 0b10} {
						if o := (outage{voters, disks, links}); links&ownLinks == 0 && o.leavesMajority() {
							o.requireWrites(t, seed+links, true, fail)
							o.requireWrites(t, seed+links, false, fail)
						}
					}
				}
			})
		})
	}
}

// Five voters get random link faults beside one or two failing disks.
func TestAWorkingMajorityOfFiveServes(t *testing.T) {
	fullRunOnly(t)
	const voters = 5
	for name, fail := range diskFaults {
		t.Run(name, func(t *testing.T) {
			// The leader reaches only a working follower and a failing one, whose heartbeats complete its quorum.
			outage{voters, 0b10, 0b11000}.requireWrites(t, firstSeed(t), true, fail)
			eachSeed(t, 20, func(seed uint64) {
				r, o := rand.New(rand.NewPCG(seed, 2)), outage{}
				for !o.leavesMajority() {
					o = outage{voters: voters, disks: 1 << r.IntN(voters), links: r.Uint64N(1 << (voters * voters))}
					o.disks |= 1 << r.IntN(voters)
					o.links &= r.Uint64() // leaves a quarter of them cut
				}
				o.requireWrites(t, seed, r.IntN(4) > 0, fail)
			})
		})
	}
}

// The only follower that the leader reaches needs a snapshot, which the hung disk cannot give. So no transfer succeeds.
func TestAHungLeaderWithoutASuccessorMakesWay(t *testing.T) {
	fullRunOnly(t)
	eachSeed(t, 5, func(seed uint64) {
		tune := func(f *Faults) { f.Voters, f.SnapshotCount, f.CatchUpEntries = 3, 5, 1 }
		withTunedWorld(t, seed, tune, func(w *timedWorld) {
			outage{voters: 3, links: 0b010}.begin(w, nil)
			w.runFor(2 * time.Second)
			outage{voters: 3, disks: 0b1, links: 0b100}.begin(w, diskFaults["hangs"])
			calls := w.operations
			w.runFor(10 * time.Second)
			require.Greater(t, w.check.newestAcknowledged, calls, "no write succeeds")
		})
	})
}

// If no quorum could do better, the leader stays and serves reads, and every member says that writes stall.
func TestALeaderStaysWhileNoMajorityWorks(t *testing.T) {
	fullRunOnly(t)
	for _, o := range []outage{
		{voters: 1, disks: 0b1},
		{voters: 2, disks: 0b01},
		{voters: 2, disks: 0b10},
		{voters: 3, disks: 0b110},
		{voters: 3, disks: 0b011},
		{voters: 3, disks: 0b111},
		{voters: 5, disks: 0b11100},
	} {
		t.Run(fmt.Sprintf("disks %0*b", o.voters, o.disks), func(t *testing.T) {
			eachSeed(t, 2, func(seed uint64) {
				tune := func(f *Faults) { f.Voters = o.voters }
				withTunedWorld(t, seed, tune, func(w *timedWorld) {
					leader := w.leader()
					requireStalled := func(want bool) {
						for _, m := range w.members {
							require.Equal(t, leader.id, m.raft.Status().Leader, m)
							require.Equal(t, want, m.raft.MemberStatus().WritesStalled, m)
						}
					}
					o.begin(w, diskFaults["hangs"])
					w.runFor(1500 * time.Millisecond)
					requireStalled(false)
					w.runFor(5 * time.Second)
					requireStalled(true)
					for _, m := range w.members {
						m.hangsUntil = 0
					}
					w.runFor(time.Second)
					requireStalled(false)
				})
			})
		})
	}
}
