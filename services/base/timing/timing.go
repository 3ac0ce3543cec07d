// Package timing derives every wait for another process from the cluster's heartbeat interval and
// election timeout.
//
// Such a wait is declared as a multiple of [T], and a [Model] turns it into a duration:
//
//	const askTimeout = 2 * timing.T
//	ctx, cancel := context.WithTimeout(ctx, model.Of(askTimeout))
//
// A node has the Model of its own flags. The other services have the one that the nodes report, in
// cluster.State. Processes may disagree about it at any time, so safety must not depend on it.
package timing

import (
	"cmp"
	"time"
)

// Wait is a time that one process allows another. Its value is its length at the default settings.
type Wait time.Duration

// T is the unit of waits: the election timeout, but at least 1 s, ten heartbeat intervals and five round trips. It
// does not fall below 1 s, because disks and processes stall for as long on any network.
const T = Wait(time.Second)

// etcd advises a heartbeat interval of one round trip and an election timeout of ten. Raft still works with much less,
// so T also follows the measured round trip. A linearizable read at a follower takes up to four.
const heartbeatsPerT, roundTripsPerT = 10, 5

// Model holds the values from which waits derive. The zero value stands for the defaults.
type Model struct {
	// Heartbeat and Election are --heartbeat-interval and --election-timeout.
	Heartbeat, Election time.Duration
	// RoundTrip is the longest between members, or 0 if it is unknown.
	RoundTrip time.Duration
}

// OfMilliseconds returns the Model of settings in milliseconds, as flags and messages have them.
func OfMilliseconds[N uint | uint32](heartbeat, election N) Model {
	return Model{Heartbeat: time.Duration(heartbeat) * time.Millisecond, Election: time.Duration(election) * time.Millisecond}
}

// Of returns the length of a wait.
func (m Model) Of(w Wait) time.Duration {
	unit := max(time.Duration(T), m.Election, heartbeatsPerT*m.Heartbeat, roundTripsPerT*m.RoundTrip)
	return time.Duration(w) / 1000 * (unit / time.Millisecond)
}

// Elections returns n election timeouts, for limits that must equal etcd's.
func (m Model) Elections(n int) time.Duration {
	return time.Duration(n) * cmp.Or(m.Election, time.Duration(T))
}

// Request returns the time limit of a client's request. As in etcd, it is 5 s plus two election timeouts.
func (m Model) Request() time.Duration { return 5*time.Second + m.Elections(2) }

// Max returns the longer of each value.
func (m Model) Max(other Model) Model {
	return Model{Heartbeat: max(m.Heartbeat, other.Heartbeat), Election: max(m.Election, other.Election), RoundTrip: max(m.RoundTrip, other.RoundTrip)}
}
