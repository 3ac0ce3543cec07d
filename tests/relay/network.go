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
// on 127.0.0.1.
func (n *Network) Listen(ctx context.Context, name, target string) (port int, err error) {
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

// pair is an incoming connection and the relay's matching connection to the target.
type pair struct {
	from, to         string
	number           int // in the order of arrival, from 1
	incoming, onward net.Conn
}

func (p *pair) close() {
	_ = p.incoming.Close()
	_ = p.onward.Close()
}

// caller is the remote address of a connection. Connections to different relays may share it.
type caller struct {
	net.Addr
	relay net.Addr
}

func (n *Network) serve(incoming net.Conn, to, target string) {
	defer incoming.Close()
	from := n.name(caller{incoming.RemoteAddr(), incoming.LocalAddr()})
	out, back := Link{from, to}, Link{to, from}
	n.mu.Lock()
	n.accepted++
	n.dialled[out] = true
	p := &pair{from: from, to: to, number: n.accepted, incoming: incoming}
	n.mu.Unlock()
	// A held link also delays connection setup.
	n.wait(p, out)
	effect := n.wait(p, back)
	if effect.Mode == Refused {
		return
	}
	var err error
	if p.onward, err = net.Dial("tcp", cmp.Or(effect.Target, target)); err != nil {
		return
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
	both.Go(func() { n.carry(p, incoming, p.onward, out, effect.Distance) })
	both.Go(func() { n.carry(p, p.onward, incoming, back, effect.Distance) })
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
func (n *Network) carry(p *pair, source, sink net.Conn, direction Link, distance time.Duration) {
	var arriving io.Reader = limited{source, n, p, source == p.onward}
	if distance > 0 {
		far := n.distant(arriving, distance)
		defer far.Close()
		arriving = far
	}
	buffer := make([]byte, chunkBytes)
	for {
		count, err := arriving.Read(buffer)
		if n.wait(p, direction).Mode == Refused {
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
