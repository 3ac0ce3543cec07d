package grpcserver

import (
	"net"
	"net/http"
	"time"
)

// A connection is idle before its first request, and between HTTP requests. Load balancers pool such connections
// for any time, so they are closed only when a listener has no free slot.
const (
	// idleGrace protects a connection whose next request is probably on its way.
	idleGrace = 5 * time.Second
	// idleCheckInterval is how often a listener without a slot looks for an idle connection.
	idleCheckInterval = time.Second
)

// trackIdle is an http.Server's ConnState.
func trackIdle(c net.Conn, state http.ConnState) {
	setIdle(c, state == http.StateNew || state == http.StateIdle)
}

// setIdle records whether conn is idle, if it holds a slot.
func setIdle(conn net.Conn, idle bool) {
	c := unwrap[*placed](conn)
	if c == nil {
		return
	}
	c.files.mu.Lock()
	defer c.files.mu.Unlock()
	if c.leaveIdle(); idle && !c.closed {
		c.idle, c.idleSince = c.files.idle.PushBack(c), time.Now()
	}
}

// leaveIdle removes c from the idle connections. The caller holds c.files.mu.
func (c *placed) leaveIdle() {
	if c.idle != nil {
		c.files.idle.Remove(c.idle)
		c.idle = nil
	}
}

// closeIdle closes the longest idle connection whose slot l can use, if there is one.
func (l *listener) closeIdle() {
	if c := l.longestIdle(); c != nil {
		_ = c.Close()
	}
}

func (l *listener) longestIdle() *placed {
	l.files.mu.Lock()
	defer l.files.mu.Unlock()
	for e := l.files.idle.Front(); e != nil; e = e.Next() {
		c := e.Value.(*placed) //nolint:forcetypeassert // the list holds only *placed values
		if time.Since(c.idleSince) < idleGrace {
			break
		}
		if c.from == l.own || c.from == l.shared {
			c.leaveIdle()
			return c
		}
	}
	return nil
}
