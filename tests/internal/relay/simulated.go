package relay

import (
	"time"

	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// simulatedPath applies a network's faults to a connection in a simulated world. That needs no relay, so
// a dial also fails as it would on a real link: by a timeout if it is held, and with ECONNREFUSED if it is refused.
type simulatedPath struct {
	network  *Network
	pair     *pair
	distance time.Duration
}

// opener returns the paths of connections to the named process.
func (n *Network) opener(to string) world.Opener {
	return func(from string, reset func()) world.Path {
		p := n.newPair(from, to)
		p.close = func() { go reset() }
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns[p] = true
		return simulatedPath{n, p, n.effect(p, p.direction(false)).Distance}
	}
}

func (s simulatedPath) effect(back bool) (Fault, <-chan struct{}) {
	s.network.mu.Lock()
	defer s.network.mu.Unlock()
	return s.network.effect(s.pair, s.pair.direction(back)), s.network.changed
}

func (s simulatedPath) Target() string {
	effect, _ := s.effect(false)
	return effect.Target
}

func (s simulatedPath) State(back bool) (held, refused bool, _ <-chan struct{}) {
	effect, changed := s.effect(back)
	return effect.Mode == Held, effect.Mode == Refused, changed
}

func (s simulatedPath) Send(back bool, bytes int) (occupied, travels time.Duration) {
	effect, _ := s.effect(back)
	return max(0, time.Until(s.network.reserve(s.pair, back, bytes))), s.distance + effect.Delay
}

func (s simulatedPath) Close() {
	s.network.mu.Lock()
	defer s.network.mu.Unlock()
	delete(s.network.conns, s.pair)
}
