package relay

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// Fault affects both directions of the connections that From dials to To, and none that To dials. An
// empty From matches every caller, like a firewall in front of To.
type Fault struct {
	From, To string
	// Mutual adds the connections that To dials to From. With an empty From, those are all of To's connections.
	Mutual bool
	// OnlyNew spares the connections that exist when the fault begins. OnlyEstablished spares later ones.
	OnlyNew, OnlyEstablished bool
	// Mode holds or refuses the connections.
	Mode Mode
	// Delay is added before each read is forwarded.
	Delay time.Duration
	// Distance is the time that data travels in each direction. Unlike Delay, it does not limit the
	// throughput. A connection keeps the distance that it began with.
	Distance time.Duration
	// BytesPerSecond, if positive, limits each direction. All affected connections share the limit.
	BytesPerSecond int
	// Loss is the share of reads, below 1, that wait for a retransmission as after a lost packet.
	Loss float64
	// Target, if set, is the address that new connections reach instead of To.
	Target string
}

// injected is a fault in effect.
type injected struct {
	Fault
	established int // the number of the last connection before the fault
	// busyOut and busyBack are when the data so far has passed the limit, towards To and away from it.
	busyOut, busyBack time.Time
}

func (f *injected) affects(p *pair) bool {
	spared := f.OnlyEstablished
	if p.number <= f.established {
		spared = f.OnlyNew
	}
	dials := func(from, to string) bool { return f.To == to && (f.From == "" || f.From == from) }
	return !spared && (dials(p.from, p.to) || f.Mutual && dials(p.to, p.from))
}

// latency returns the time that the fault adds to one read.
func (f *injected) latency() time.Duration {
	const firstRetransmission = 200 * time.Millisecond // as on Linux
	total := f.Delay
	for wait := firstRetransmission; rand.Float64() < f.Loss; wait *= 2 {
		total += wait
	}
	return total
}

// Inject adds a fault to those in effect. It lasts until end or Heal is called.
func (n *Network) Inject(fault Fault) (end func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := &injected{Fault: fault, established: n.accepted}
	n.faults = append(n.faults, f)
	n.notify()
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults = slices.DeleteFunc(n.faults, func(other *injected) bool { return other == f })
		n.notify()
	}
}

// Dialled returns which processes have dialled which, in no particular order.
func (n *Network) Dialled() []Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Keys(n.dialled))
}

// effect returns the sum of the faults on one direction of a connection. n.mu must be held.
func (n *Network) effect(p *pair, direction Link) (sum Fault) {
	sum.Mode = n.links[direction]
	if n.closed || n.links[Link{direction.To, direction.From}] == Refused {
		sum.Mode = Refused
	}
	for _, f := range n.faults {
		if f.affects(p) {
			sum.Mode, sum.Delay, sum.Target = max(sum.Mode, f.Mode), sum.Delay+f.latency(), max(sum.Target, f.Target)
			sum.Distance += f.Distance
		}
	}
	return sum
}
