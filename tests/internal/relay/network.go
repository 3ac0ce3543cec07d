package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// Mode determines how a link treats traffic.
type Mode int

// The modes.
const (
	Passed Mode = iota
	Held
	Refused
)

// Link is the direction from one named process to another.
type Link struct{ From, To string }

// Network holds the relays of one cluster. It is safe for concurrent use.
type Network struct {
	name func(remote net.Addr) string // identifies the process at the other end of a connection

	mu        sync.Mutex
	links     map[Link]Mode
	faults    []*injected
	dialled   map[Link]bool
	received  map[string]int64
	accepted  int           // connections so far
	changed   chan struct{} // closed and replaced when links change
	listeners []net.Listener
	conns     map[*pair]bool
	closed    bool
	wg        sync.WaitGroup
}

// New returns a network without relays.
func New() *Network { return newNetwork(newNames().of) }

func newNetwork(name func(net.Addr) string) *Network {
	return &Network{
		name: name, links: map[Link]Mode{}, dialled: map[Link]bool{}, received: map[string]int64{},
		changed: make(chan struct{}), conns: map[*pair]bool{},
	}
}

// Listen starts a relay to the named process, which listens on target, and returns the relay's port
// on 127.0.0.1. In a simulated world, that port works at every address.
func (n *Network) Listen(ctx context.Context, name, target string) (port int, err error) {
	if w := world.Current(); w != nil {
		return w.Forward(target, n.opener(name)), nil
	}
	var config net.ListenConfig
	l, err := config.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	address, ok := l.Addr().(*net.TCPAddr)
	if !ok {
		return 0, fmt.Errorf("%v is no TCP address", l.Addr())
	}
	n.mu.Lock()
	n.listeners = append(n.listeners, l)
	n.mu.Unlock()
	n.wg.Go(func() { n.accept(l, name, target) })
	return address.Port, nil
}

// Set atomically changes the mode of the given links.
func (n *Network) Set(mode Mode, links ...Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		n.links[l] = mode
	}
	n.notify()
}

// Mend is the former name of Heal.
//
// Deprecated: Use Heal.
func (n *Network) Mend() { n.Heal() }

// Heal restores all links to Passed, and ends all faults.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.links)
	n.faults = nil
	n.notify()
}

// notify wakes waiting goroutines and closes the connections that use a refused link.
func (n *Network) notify() {
	close(n.changed)
	n.changed = make(chan struct{})
	for p := range n.conns {
		if n.refused(p) {
			p.close()
		}
	}
}

func (n *Network) refused(p *pair) bool { return n.effect(p, Link{p.from, p.to}).Mode == Refused }

// Close stops all relays.
func (n *Network) Close() {
	n.mu.Lock()
	n.closed = true
	for _, l := range n.listeners {
		_ = l.Close()
	}
	n.notify()
	n.mu.Unlock()
	n.wg.Wait()
}

func (n *Network) accept(l net.Listener, name, target string) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		n.wg.Go(func() { n.serve(c, name, target) })
	}
}

// pair is a connection between two processes.
type pair struct {
	from, to string
	number   int // in the order of arrival, from 1
	// close breaks the connection at both ends. It may be called with n.mu held.
	close func()
}

func (n *Network) newPair(from, to string) *pair {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.accepted++
	n.dialled[Link{from, to}] = true
	return &pair{from: from, to: to, number: n.accepted}
}

// direction returns the link away from the dialler, or back to it.
func (p *pair) direction(back bool) Link {
	if back {
		return Link{p.to, p.from}
	}
	return Link{p.from, p.to}
}

// caller is the remote address of a connection. Connections to different relays may share it.
type caller struct {
	net.Addr
	relay net.Addr
}

func (n *Network) serve(incoming net.Conn, to, target string) {
	defer incoming.Close()
	p := n.newPair(n.name(caller{incoming.RemoteAddr(), incoming.LocalAddr()}), to)
	// A held link also delays connection setup.
	n.wait(p, p.direction(false))
	effect := n.wait(p, p.direction(true))
	if effect.Mode == Refused {
		return
	}
	onward, err := net.Dial("tcp", cmp.Or(effect.Target, target))
	if err != nil {
		return
	}
	p.close = func() {
		_ = incoming.Close()
		_ = onward.Close()
	}
	defer p.close()
	n.mu.Lock()
	refuse := n.refused(p)
	if !refuse {
		n.conns[p] = true
	}
	n.mu.Unlock()
	if refuse {
		return
	}
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.conns, p)
	}()
	var both sync.WaitGroup
	both.Go(func() { n.carry(p, incoming, onward, false, effect.Distance) })
	both.Go(func() { n.carry(p, onward, incoming, true, effect.Distance) })
	both.Wait()
}

// wait blocks while one direction of a connection is held or delayed, and returns its faults.
func (n *Network) wait(p *pair, direction Link) Fault {
	for {
		n.mu.Lock()
		effect, changed := n.effect(p, direction), n.changed
		n.mu.Unlock()
		if effect.Mode == Held {
			<-changed
			continue
		}
		if effect.Mode == Passed && effect.Delay > 0 {
			select {
			case <-time.After(effect.Delay):
			case <-changed:
				continue
			}
		}
		return effect
	}
}

const chunkBytes = 64 << 10

// carry copies from source to sink until either closes or the link breaks. A held link also delays
// EOF.
func (n *Network) carry(p *pair, source, sink net.Conn, back bool, distance time.Duration) {
	var arriving io.Reader = limited{source, n, p, back}
	if distance > 0 {
		far := n.distant(arriving, distance)
		defer far.Close()
		arriving = far
	}
	buffer := make([]byte, chunkBytes)
	for {
		count, err := arriving.Read(buffer)
		if n.wait(p, p.direction(back)).Mode == Refused {
			_ = source.Close()
			_ = sink.Close()
			return
		}
		if count > 0 {
			if _, failed := sink.Write(buffer[:count]); failed != nil {
				closeRead(source)
				return
			}
		}
		if err != nil {
			if !errors.Is(err, io.EOF) {
				_ = sink.Close()
			}
			closeWrite(sink)
			return
		}
	}
}

func closeRead(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.CloseRead()
	}
}

func closeWrite(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.CloseWrite()
	}
}
