package robustness

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// outage is what the test has currently broken in a system.
type outage struct {
	*system
	// firstLeader led when the outage began. Its second fault may find no leader.
	firstLeader string
	stopped     []string
	undo        []func()

	mu    sync.Mutex
	links map[relay.Link]quality // by dialler and target; the monitor reads it
	// frozen are the processes that are paused. Nothing is expected of them, as if they had stopped.
	frozen []string
	// hung are the members whose disks hang.
	hung []string
}

func (o *outage) choose(t *testing.T, rng *rand.Rand, r role, unwanted ...string) []string {
	t.Helper()
	if o.firstLeader == "" {
		o.firstLeader = o.leader(t).name
	}
	return r.choose(rng, except(o.Processes(), unwanted...), o.nonvoters, o.firstLeader)
}

func (o *outage) degrade(link relay.Link, q quality) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.links == nil {
		o.links = map[relay.Link]quality{}
	}
	o.links[link] = max(o.links[link], q)
}

func (o *outage) qualities() map[relay.Link]quality {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.links)
}

func (o *outage) hungDisks() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.hung)
}

// awake returns the processes that run and are not frozen.
func (o *outage) awake() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return except(o.Running(), o.frozen...)
}

// heal ends all link faults, pauses and hung disks. Distances and bandwidths stay.
func (o *outage) heal() {
	for _, undo := range o.undo {
		undo()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.links, o.frozen, o.hung, o.undo, o.firstLeader = nil, nil, nil, nil, ""
}

// condition is a fault that lasts until the outage is repaired, and can overlap with any other.
type condition interface {
	name() string
	begin(t *testing.T, o *outage, rng *rand.Rand)
}

// effect is one way in which the connections that link.From dials to link.To can fail.
type effect func(o *outage, link relay.Link)

func effects() map[string]effect {
	return map[string]effect{
		"dropped":     onDials(dead, relay.Fault{Mode: relay.Held}),
		"refused":     onDials(dead, relay.Fault{Mode: relay.Refused}),
		"new-dropped": onDials(doubtful, relay.Fault{Mode: relay.Held, OnlyNew: true}),
		"stalled":     onDials(impaired, relay.Fault{Mode: relay.Held, OnlyEstablished: true}),
		"reset":       resetConnections,
		"delayed":     onDials(intact, relay.Fault{Delay: 40 * time.Millisecond}),
		"lossy":       onDials(impaired, relay.Fault{Loss: 0.1}),
		"flapping":    flap,
		"old-address": misdirect,
		"mute":        onPackets(relay.Held, oneWay),
		"deaf":        onPackets(relay.Held, func(a, b []string) []relay.Link { return oneWay(b, a) }),
		"partitioned": onPackets(relay.Held, between),
		"rejected":    onPackets(relay.Refused, between),
	}
}

func onDials(q quality, fault relay.Fault) effect {
	return func(o *outage, link relay.Link) {
		o.degrade(link, q)
		fault.From, fault.To = link.From, link.To
		o.undo = append(o.undo, o.network.Inject(fault))
	}
}

// onPackets returns an effect on all connections between two processes, whichever dialled.
func onPackets(mode relay.Mode, directions func(from, to []string) []relay.Link) effect {
	return func(o *outage, link relay.Link) {
		links, q := directions([]string{link.From}, []string{link.To}), dead
		if len(links) == 1 { // a stream in the other direction can continue for a while
			q = doubtful
		}
		o.degrade(link, q)
		o.degrade(relay.Link{From: link.To, To: link.From}, q)
		o.network.Set(mode, links...)
		o.undo = append(o.undo, func() { o.network.Set(relay.Passed, links...) })
	}
}

func resetConnections(o *outage, link relay.Link) {
	onDials(intact, relay.Fault{Mode: relay.Refused, OnlyEstablished: true})(o, link)
}

// flap alternately drops and refuses the connections, with working periods in between. Each state lasts
// a little longer than an election timeout.
func flap(o *outage, link relay.Link) {
	const period = 1300 * time.Millisecond
	o.degrade(link, flapping)
	ctx, cancel := context.WithCancel(context.Background())
	var flapping sync.WaitGroup
	o.undo = append(o.undo, cancel, flapping.Wait)
	flapping.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			mode := []relay.Mode{relay.Held, relay.Passed, relay.Refused, relay.Passed}[i%4]
			end := o.network.Inject(relay.Fault{From: link.From, To: link.To, Mode: mode})
			_ = clock.Pause(ctx, period*o.scale) // the loop checks ctx
			end()
		}
	})
}

// misdirect acts like a name that resolves to an old address, which another process of the same kind has
// taken over. The wrong connections outlive the fault, unless their dialler closes them.
func misdirect(o *outage, link relay.Link) {
	others := append(except(ofKind(o.Processes(), kindOf(link.To)), link.To, link.From), o.first[0])
	onDials(doubtful, relay.Fault{Target: localAddress(o.Ports[others[0]].Peer)})(o, link)
	resetConnections(o, link)
}

// linkFault is an effect on the links from one role to another.
type linkFault struct {
	effect   string
	from, to role
}

// linkFaults returns every effect on every ordered pair of roles that has a connection.
func linkFaults(standalone bool) (list []condition) {
	for _, from := range roles(standalone) {
		for _, to := range roles(standalone) {
			for _, name := range slices.Sorted(maps.Keys(effects())) {
				if from.connects(to) {
					list = append(list, linkFault{name, from, to})
				}
			}
		}
	}
	return list
}

func (f linkFault) name() string { return f.effect + ":" + f.from.name + ":" + f.to.name }

func (f linkFault) begin(t *testing.T, o *outage, rng *rand.Rand) {
	choose := func(r role) []string {
		if r.name == "follower" { // two faults of one follower would be no worse than one
			if others := o.choose(t, rng, r, o.hungDisks()...); len(others) > 0 {
				return others
			}
		}
		return o.choose(t, rng, r)
	}
	from, to := choose(f.from), choose(f.to)
	if f.from == f.to {
		to = o.choose(t, rng, f.to, from...)
	}
	t.Logf("  %s from %v to %v; %s leads", f.effect, from, to, o.firstLeader)
	for _, link := range oneWay(from, to) {
		if dials(kindOf(link.From), kindOf(link.To)) {
			effects()[f.effect](o, link)
		}
	}
}

// processFault ends the processes of a role. SIGTERM is how an operator scales a service down.
type processFault struct {
	signal syscall.Signal
	role   role
}

func processFaults(standalone bool) (list []condition) {
	for _, r := range roles(standalone) {
		list = append(list, processFault{syscall.SIGKILL, r}, processFault{syscall.SIGTERM, r}, freeze{r}, clockFault{r})
		if r.kind == "node" {
			list = append(list, hungDisk{r})
		}
	}
	return list
}

func (f processFault) name() string { return f.signal.String() + ":" + f.role.name }

func (f processFault) begin(t *testing.T, o *outage, rng *rand.Rand) {
	names := except(o.choose(t, rng, f.role), o.stopped...)
	t.Logf("  %v %v; %s leads", f.signal, names, o.firstLeader)
	o.stopped = append(o.stopped, names...)
	o.stop(t, f.signal, names...)
	for _, name := range except(names, "nats") {
		if f.signal == syscall.SIGTERM && !o.oracle() {
			require.Zero(t, o.ExitCode(t, name), "VIOLATION the exit code of %s after SIGTERM", name)
		}
	}
}

// freeze pauses the processes of a role. Their connections stay open, and their ports accept new ones.
type freeze struct{ role role }

func (f freeze) name() string { return "frozen:" + f.role.name }

func (f freeze) begin(t *testing.T, o *outage, rng *rand.Rand) {
	names := except(o.choose(t, rng, f.role), o.stopped...)
	t.Logf("  frozen %v; %s leads", names, o.firstLeader)
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range names {
		o.Signal(name, syscall.SIGSTOP)
		o.frozen, o.undo = append(o.frozen, name), append(o.undo, func() { o.Signal(name, syscall.SIGCONT) })
	}
}

// hungDisk keeps the syncs of a role's members from returning. They still answer heartbeats, and so confirm reads.
type hungDisk struct{ role role }

func (f hungDisk) name() string { return "hung:" + f.role.name }

func (f hungDisk) begin(t *testing.T, o *outage, rng *rand.Rand) {
	names := o.choose(t, rng, f.role)
	t.Logf("  the disks of %v hang; %s leads", names, o.firstLeader)
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range names {
		machine := world.Current().Machine(name)
		machine.SetDiskHangs(true)
		o.hung, o.undo = append(o.hung, name), append(o.undo, func() { machine.SetDiskHangs(false) })
	}
}
