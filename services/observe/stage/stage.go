// Package stage records where the time of a call goes. Traces, the slow log and the list of slow
// requests are all made from that record.
//
// A stage is an interval in which a call waits for one thing: a queue, a member or a disk. Each
// process measures its stages with its own monotonic clock. A node sends them with its answer as
// offsets from the call's arrival, and the proxy places them within its attempt, so no two clocks
// are ever compared.
//
// Every call has a Record, whether or not tracing is on. To keep that cheap, the steps that all
// calls take only note their time, and become Stages if the call turns out to be of interest.
package stage

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// The names of stages. docs/tracing.md says what each means, and users search for them.
const (
	Ack         = "ack"
	Apply       = "apply"
	ApplyWait   = "apply_wait"
	Attempt     = "attempt"
	Backoff     = "backoff"
	Bus         = "bus"
	CatchUp     = "catch_up"
	Check       = "check"
	ClientRead  = "client_read"
	Commit      = "commit"
	Compaction  = "compaction"
	Encode      = "encode"
	EarlyAnswer = "early_answer"
	Fsync       = "fsync"
	Handle      = "handle"
	Hedge       = "hedge"
	Hub         = "hub"
	HubChange   = "hub_change"
	LeaderWait  = "leader_wait"
	LeaseOwner  = "lease_owner"
	LockWait    = "lock_wait"
	Network     = "network"
	Packing     = "packing"
	Password    = "password"
	Read        = "read"
	ReadBarrier = "read_barrier"
	ReadIndex   = "read_index"
	Receive     = "receive"
	Send        = "send"
	SharedRead  = "shared_read"
	Transit     = "transit"
	// Queue is followed by the name of the queue.
	Queue = "queue:"
)

// The services that report stages to a proxy.
const (
	NodeService = "consensus-node"
	HubService  = "watch-hub"
)

// Time is a reading of this process's monotonic clock. The zero Time means "not yet".
type Time int64

// origin lies so far back that readings are positive in simulated time too.
var origin = time.Now().Add(-100 * 365 * 24 * time.Hour)

// Now returns the current Time. It costs half as much as time.Now.
func Now() Time { return Time(time.Since(origin)) }

// At returns the Time of a result of time.Now.
func At(t time.Time) Time { return Time(t.Sub(origin)) }

// Add returns t+d.
func (t Time) Add(d time.Duration) Time { return t + Time(d) }

// Sub returns t-earlier.
func (t Time) Sub(earlier Time) time.Duration { return time.Duration(t - earlier) }

// Mark is the Time at which a step was first passed. It is safe for concurrent use.
type Mark struct{ at atomic.Int64 }

// Pass sets the time, unless it is set already.
func (m *Mark) Pass(now Time) { m.at.CompareAndSwap(0, int64(now)) }

// Time returns the time, or 0.
func (m *Mark) Time() Time { return Time(m.at.Load()) }

// Stage is one interval of a call.
type Stage struct {
	Name string
	// Member is the ID of the member that the call waited for, and Instance the name of a process
	// that is no member. Without either, the stage belongs to the process that recorded it.
	Member   uint64
	Instance string
	// Service is the service that has spent the time, if it is not the one that has recorded the stage.
	Service string
	// End is 0 while the stage lasts.
	Start, End Time
	// Outcome says how the stage ended, if it can end in several ways.
	Outcome string
	// Key is the key that the call waited for, if any.
	Key string
	// Repeats is the number of further waits of the same kind, whose time has been added to End.
	Repeats int
	// Unneeded means that the call went on without waiting for the end of the stage.
	Unneeded bool
	// Exported means that the stage is a call that has its own span.
	Exported bool
	Children []Stage
	// Inner, if not nil, has more children, which may be added after the stage has ended.
	Inner *Record
	// Reported, if not nil, has the stages that a node has reported for the time from Sent to End. They
	// are decoded only if the call is reported, which under overload few slow calls are.
	Reported *consensusv1.Stage
	Sent     Time
}

// Duration returns the length of a stage that has ended.
func (s *Stage) Duration() time.Duration { return s.End.Sub(s.Start) }

// Extend adds a child that lasts from the end of s until a time, which becomes the end of s. It does nothing unless
// that time is later.
func (s *Stage) Extend(child Stage, until Time) {
	if until > s.End {
		child.Start = s.End
		child.End = until
		s.Children = append(s.Children, child)
		s.End = until
	}
}

// Settled returns a deep copy of a stage that has ended. In the copy, children are sorted by their
// start, lie within their parent, and include those of Inner and Reported.
func (s *Stage) Settled() Stage {
	settled := *s
	children := slices.Concat(s.Inner.Stages(), s.Children, Decode(s.Reported, s.Sent, s.End))
	settled.Children, settled.Inner, settled.Reported = nil, nil, nil
	if len(children) == 0 {
		return settled
	}
	settled.Children = children[:0]
	for _, child := range children {
		if child.Start > s.End || child.End != 0 && child.End < s.Start {
			continue
		}
		child.Start = max(child.Start, s.Start)
		child.End = max(child.Start, min(cmp.Or(child.End, s.End), s.End))
		settled.Children = append(settled.Children, child.Settled())
	}
	slices.SortStableFunc(settled.Children, func(a, b Stage) int { return cmp.Compare(a.Start, b.Start) })
	return settled
}

// Enclose adds outer to stages, and makes those that start within it its children.
func Enclose(stages []Stage, outer Stage) []Stage {
	var others []Stage
	for _, s := range stages {
		if s.Start >= outer.Start && (outer.End == 0 || s.Start < outer.End) {
			outer.Children = append(outer.Children, s)
		} else {
			others = append(others, s)
		}
	}
	return append(others, outer)
}
