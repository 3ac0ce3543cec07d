package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// eachSeed runs a few seeds, or those of -seeds, or as many as fit into a fiftieth of -duration.
func eachSeed(t *testing.T, few int, run func(seed uint64)) {
	t.Helper()
	seed, began := firstSeed(t), time.Now()
	defer func() {
		if v := recover(); v != nil || t.Failed() {
			t.Errorf("%v\nrun it again with -seed %d -seeds 1", v, seed)
		}
	}()
	if *seedsFlag > 0 {
		few = *seedsFlag
	}
	for n := 0; n < few || time.Since(began) < *durationFlag/50; n, seed = n+1, seed+1 {
		run(seed)
	}
}

// timedWorld is a cluster without random faults, whose steps are short enough for latencies to mean something.
type timedWorld struct {
	*world
	// pause is the time between a client's calls.
	pause time.Duration
}

// withTimedWorld starts a cluster with a leader, runs the test, and checks that the members end up equal.
func withTimedWorld(t *testing.T, seed uint64, test func(w *timedWorld)) {
	t.Helper()
	withTunedWorld(t, seed, asDrawn, test)
}

// withTunedWorld is withTimedWorld with other settings.
func withTunedWorld(t *testing.T, seed uint64, tune func(*Faults), test func(w *timedWorld)) {
	t.Helper()
	defer randomness(seed, false)()
	w := &timedWorld{world: &world{}, pause: 50 * time.Millisecond}
	faults := Faults{
		AvoidDegraded: true, Moment: 200 * time.Microsecond, DelayMax: 2, DownMax: 1, Voters: 3 + 2*int(seed%2), ElectionTicks: 10,
		SnapshotCount: 1000, CatchUpEntries: 1000, SegmentBytes: 32 << 10, Queue: 1024, Clients: 3,
		RequestTimeout: 20 * tickMoments, Reports: true,
	}
	tune(&faults)
	w.init(seed, faults, none, inMemory)
	for _, m := range w.members {
		m.tick, m.nextTick = w.moments(tickTime), w.rng.Uint64N(w.moments(tickTime))
	}
	for w.leader() == nil {
		w.runFor(3 * time.Second)
	}
	w.runFor(time.Second)
	test(w)
	w.heal()
	w.run(w.now+w.moments(time.Minute), w.live)
	require.True(t, w.live())
	w.check.agree()
}

func (w *timedWorld) runFor(d time.Duration) {
	w.run(w.now+w.moments(d), func() bool {
		for _, c := range w.clients {
			if !c.idle() {
				c.at = w.now + w.moments(w.pause)
			}
		}
		return false
	})
}

// leader returns the leader of the highest term that has had one, or nil.
func (w *timedWorld) leader() *machine {
	var last uint64
	for term := range w.check.leaders {
		last = max(last, term)
	}
	if last == 0 {
		return nil
	}
	return w.member(w.check.leaders[last].member)
}

func TestAnIllLeaderIsReplacedOnce(t *testing.T) {
	fullRunOnly(t)
	for name, c := range map[string]struct {
		illness
		cause string
	}{
		"syncs of 200 ms": {illness{sync: 200 * time.Millisecond, oneIn: 1}, "disk"},
		"syncs of 60 ms":  {illness{sync: 60 * time.Millisecond, oneIn: 1}, "disk"},
		"starved":         {illness{runs: 50 * time.Millisecond, period: 250 * time.Millisecond}, "cpu"},
		"packet loss":     {illness{loss: 0.2}, "network"},
	} {
		t.Run(name, func(t *testing.T) {
			runs, late := 0, 0
			eachSeed(t, 4, func(seed uint64) {
				withTimedWorld(t, seed, func(w *timedWorld) {
					old := w.leader()
					old.ill = c.illness
					w.runFor(2500 * time.Millisecond)
					if runs++; w.leader() == old {
						late++
					}
					w.runFor(5 * time.Second)
					require.NotEqual(t, old.id, w.leader().id)
					require.Equal(t, map[uint64]string{old.id: c.cause}, w.leader().raft.Degraded())
					leaders := len(w.check.leaders)
					old.ill = illness{}
					w.runFor(20 * time.Second)
					require.Len(t, w.check.leaders, leaders)
					require.Empty(t, old.raft.Degraded())
				})
			})
			t.Logf("%d of %d runs took more than 2.5 s", late, runs)
			require.LessOrEqual(t, late, 1+runs/10, "only a split vote or unlucky losses may take longer")
		})
	}
}

func TestLeadershipStays(t *testing.T) {
	fullRunOnly(t)
	all := func(ill illness) func(*timedWorld) {
		return func(w *timedWorld) {
			for _, m := range w.members {
				m.ill = ill
			}
		}
	}
	for name, begin := range map[string]func(*timedWorld){
		"all disks are slow":     all(illness{sync: 200 * time.Millisecond, oneIn: 1}),
		"all CPUs are starved":   all(illness{runs: 50 * time.Millisecond, period: 250 * time.Millisecond}),
		"all links lose packets": all(illness{loss: 0.05}),
		"all links lose a few":   all(illness{loss: 0.01}),
		"50 ms apart":            all(illness{distance: 50 * time.Millisecond}),
		"rare slow syncs":        all(illness{sync: 500 * time.Millisecond, oneIn: 1000}),
		"saturated":              func(w *timedWorld) { w.pause = 0 },
		"a follower is ill": func(w *timedWorld) {
			w.members[int(w.leader().id)%len(w.members)].ill = illness{runs: 50 * time.Millisecond, period: 250 * time.Millisecond}
		},
		"moved by an operator": func(w *timedWorld) {
			to := w.members[int(w.leader().id)%len(w.members)]
			_, err := w.leader().stepper.TransferLeader(to.id)
			if w.runFor(time.Second); err != nil || w.leader() != to {
				w.fail("%v does not lead: %v", to, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			lasts := 30 * time.Second
			if *durationFlag > 0 {
				lasts = 10 * time.Minute
			}
			eachSeed(t, 2, func(seed uint64) {
				withTimedWorld(t, seed, func(w *timedWorld) {
					begin(w)
					leaders := len(w.check.leaders)
					w.runFor(lasts)
					require.Len(t, w.check.leaders, leaders)
				})
			})
		})
	}
}

// Priorities and verdicts, right or wrong, endanger nothing when they meet all other faults.
func TestIllnessAmongOtherFaults(t *testing.T) {
	fullRunOnly(t)
	eachSeed(t, 100, func(seed uint64) {
		r := simulate(seed, none, func(f *Faults) {
			f.AvoidDegraded, f.Illness, f.Voters, f.DelayMax = true, 10, max(f.Voters, 3), min(f.DelayMax, 10)
			f.Reports, f.Priority = true, int64(seed%3)-1
		}, inMemory)
		require.Empty(t, r.failure, r.tail)
	})
}
