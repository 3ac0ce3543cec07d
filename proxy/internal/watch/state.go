package watch

import (
	"slices"

	"github.com/holdfastdb/holdfast/services/base/invariants"
)

// state says from where a watch expects its next events. Buffered events are sent in any state but canceled.
type state uint8

const (
	starting    state = iota // is created, and waits in Core.checks
	registered               // has a registration at a hub
	withholding              // waits for a read barrier at a revision that lacks a previous value
	suspended                // waits in Core.suspended, for the client to read or for memory
	compacted                // has ended, but keeps its ID until the client cancels it, as in etcd
	canceled
)

// follows reports whether a watch may enter s from the state before.
func (s state) follows(before state) bool {
	return slices.Contains([...][]state{
		starting:    {registered, compacted, canceled},
		registered:  {registered, withholding, suspended, compacted, canceled},
		withholding: {registered, suspended, compacted, canceled},
		suspended:   {registered, canceled},
		compacted:   {canceled},
		canceled:    {},
	}[before], s)
}

func (w *Watch) ended() bool { return w.state == compacted || w.state == canceled }

// enter changes the state of a watch. It drops the watch's registration, if there is one. The state registered gets
// a new one, which starts after the last revision that the watch has received.
func (c *Core) enter(w *Watch, next state) {
	invariants.Check(!invariants.Enabled || next.follows(w.state), "a watch made an invalid change of state")
	if w.state == registered {
		w.covered, w.feed = w.position(), nil
		c.effects.Drop = append(c.effects.Drop, w.reg)
	}
	if !w.ended() && (next == compacted || next == canceled) {
		c.live--
	}
	w.state = next
	if next == registered {
		w.reg = c.newID()
		c.effects.Register = append(c.effects.Register, Registration{ID: w.reg, Watch: w, Next: w.covered + 1})
	}
}
