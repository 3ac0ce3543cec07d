package relay

import (
	"io"
	"time"
)

// burst is the idle time for which a limited link has credit. It makes up for sleeps that end late.
const burst = 5 * time.Millisecond

// Received returns the number of bytes that the relays have taken for the named process.
func (n *Network) Received(name string) int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.received[name]
}

// Carried returns the number of bytes that the relays have taken for all processes.
func (n *Network) Carried() (sum int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, bytes := range n.received {
		sum += bytes
	}
	return sum
}

// limited reads one direction of a connection no faster than its faults' BytesPerSecond.
type limited struct {
	source  io.Reader
	network *Network
	pair    *pair
	// back is set for the direction towards the dialler.
	back bool
}

func (l limited) Read(buffer []byte) (int, error) {
	count, err := l.source.Read(buffer)
	time.Sleep(time.Until(l.network.reserve(l.pair, l.back, count)))
	return count, err
}

// reserve queues count bytes behind those of all connections that share a limit, and returns when they have passed.
func (n *Network) reserve(p *pair, back bool, count int) (passed time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	receiver := p.direction(back).To
	n.received[receiver] += int64(count)
	for _, f := range n.faults {
		if f.BytesPerSecond <= 0 || !f.affects(p) {
			continue
		}
		busy := &f.busyOut
		if receiver != f.To {
			busy = &f.busyBack
		}
		if idle := time.Now().Add(-burst); busy.Before(idle) {
			*busy = idle
		}
		if *busy = busy.Add(time.Duration(count) * time.Second / time.Duration(f.BytesPerSecond)); busy.After(passed) {
			passed = *busy
		}
	}
	return passed
}
