package peers

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/history"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// askedMax limits the indexes that one request may ask for.
const askedMax = 8

// Agreement compares this member's history with the other members', as the transport's Witness. The transport
// sends no Raft messages to a member that differs.
type Agreement struct {
	// Node must be set before the transport connects.
	Node     *node.Node
	MemberID uint64
	Dir      datadir.Dir
	// Settle is how long the voters have to answer after the start, and before a difference counts as a dispute.
	Settle time.Duration
	// Changed is called when the result of Dispute has changed.
	Changed func()
	Log     *slog.Logger

	dispute atomic.Pointer[error]
	wake    chan struct{}
	// compared is closed when the first comparisons have ended.
	compared chan struct{}

	mu      sync.Mutex
	tried   map[uint64]bool // the members that have been asked in this run
	results map[uint64]history.Comparison
	common  map[uint64]uint64 // the index of the last comparison with each member
}

var _ transport.Witness = (*Agreement)(nil)

// NewAgreement completes a, and returns it.
func NewAgreement(a *Agreement) *Agreement {
	a.wake, a.results, a.common = make(chan struct{}, 1), map[uint64]history.Comparison{}, map[uint64]uint64{}
	a.compared, a.tried = make(chan struct{}), map[uint64]bool{}
	return a
}

// Compared returns a channel that is closed once a majority agrees with this member, or the voters have had time
// to show a difference. Until then, no service may learn from it: services keep the highest term, epoch and
// revision that they have seen. It stays open if the member is outvoted.
func (a *Agreement) Compared() <-chan struct{} { return a.compared }

// state returns the applied state if its generation has a number.
func (a *Agreement) state() *apply.View {
	if state := a.Node.State(); state != nil && !state.GenerationPending() {
		return state
	}
	return nil
}

// Ask implements transport.Witness. The index of the last comparison gives a second point to members whose
// records began at different indexes.
func (a *Agreement) Ask(id uint64) []uint64 {
	state := a.state()
	if state == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return []uint64{a.common[id], state.Index}
}

// Answer implements transport.Witness.
func (a *Agreement) Answer(asked []uint64) *peerv1.History {
	state := a.state()
	if state == nil {
		return &peerv1.History{}
	}
	report := a.Node.History.Report(state.Index, asked[:min(len(asked), askedMax)])
	report.Generation = state.Generation()
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, result := range a.results {
		if result.DiffersAt == 0 {
			report.AgreesWith = append(report.AgreesWith, id)
		}
	}
	return report
}

// Check implements transport.Witness.
func (a *Agreement) Check(id uint64, theirs *peerv1.History) error {
	state := a.state()
	if state == nil || theirs != nil && (theirs.GetHead() == nil || theirs.GetGeneration() != state.Generation()) {
		a.Forget(id) // the handshake compares generations
		return nil
	}
	result := history.Comparison{DiffersAt: a.Node.History.Differs(state.Index, theirs), AgreesWith: theirs.GetAgreesWith(), Unchecked: theirs == nil}
	a.mu.Lock()
	defer a.mu.Unlock()
	before, known := a.results[id]
	a.tried[id] = true
	a.results[id], a.common[id] = result, min(state.Index, theirs.GetHead().GetIndex())
	if !known || before.DiffersAt != 0 || result.DiffersAt != 0 {
		notify(a.wake)
	}
	if result.DiffersAt != 0 {
		return fmt.Errorf("member %x has applied other log entries than this member, at index %d or before", id, result.DiffersAt)
	}
	return nil
}

// Differs reports whether a member's report shows other entries in this generation. Unlike Check, it records nothing.
func (a *Agreement) Differs(theirs *peerv1.History) bool {
	state := a.state()
	return state != nil && theirs.GetGeneration() == state.Generation() && a.Node.History.Differs(state.Index, theirs) != 0
}

// Forget implements transport.Witness.
func (a *Agreement) Forget(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, known := a.results[id]; known || !a.tried[id] {
		a.tried[id] = true
		delete(a.results, id)
		delete(a.common, id)
		notify(a.wake)
	}
}

// Dispute returns an error while a voter differs from this member and neither side has a majority, and
// once the member is outvoted.
func (a *Agreement) Dispute() error {
	if err := a.dispute.Load(); err != nil {
		return *err
	}
	return nil
}

// Differing returns how many members were last found to differ from this one.
func (a *Agreement) Differing() (members int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, result := range a.results {
		if result.DiffersAt != 0 {
			members++
		}
	}
	return members
}

// Run judges the comparisons until ctx ends. It returns the error of datadir.Dir.Reject if a majority differs.
func (a *Agreement) Run(ctx context.Context) error {
	release := sync.OnceFunc(func() { close(a.compared) })
	settled := time.After(a.Settle) // nil while nothing is in doubt
	for due := false; ; {
		switch verdict, differing, complete := a.judge(); {
		case verdict == history.Outvoted:
			revision, _ := a.Node.Revisions()
			err := a.Dir.Reject(fmt.Sprintf("this member's data, at revision %d, differs from that of the majority (%s), "+
				"as it does after their disks or its own were rolled back; it may have writes that they lack", revision, differing))
			a.dispute.Store(&err) // the process serves on while it stops
			return err
		case verdict == history.Sound && (complete || due):
			settled, due = nil, false
			a.setDispute(nil)
			release()
		case due:
			a.setDispute(fmt.Errorf("this member's data differs from that of %s, and neither side has a majority: start or upgrade the other voters "+
				"or, to choose a side, stop all members and start one with --force-new-cluster", differing))
			release()
		case settled == nil:
			settled = time.After(a.Settle)
		}
		select {
		case <-a.wake:
		case <-settled:
			due = true
		case <-ctx.Done():
			return nil
		}
	}
}

// judge returns the verdict, the names of the voters that differ, and whether enough voters have been asked.
func (a *Agreement) judge() (_ history.Verdict, names string, complete bool) {
	list := a.Node.Members()
	a.mu.Lock()
	defer a.mu.Unlock()
	var voters []uint64
	answered, untried := 0, 0
	for _, m := range list.Members() {
		if m.Learner {
			continue
		}
		voters = append(voters, m.ID)
		if result, ok := a.results[m.ID]; m.ID == a.MemberID || ok && result.DiffersAt == 0 && !result.Unchecked {
			answered++
		} else if !a.tried[m.ID] {
			untried++
		}
	}
	verdict, differing := history.Judge(a.MemberID, voters, a.results)
	for _, id := range differing {
		m, _ := list.Get(id)
		names += ", " + cmp.Or(m.Name, fmt.Sprintf("%x", id))
	}
	return verdict, strings.TrimPrefix(names, ", "), untried == 0 || answered > len(voters)/2
}

func (a *Agreement) setDispute(err error) {
	switch before := a.Dispute(); {
	case fmt.Sprint(before) == fmt.Sprint(err):
		return
	case err == nil:
		a.Log.Info("the CORRUPT alarm of this member has ended")
	default:
		a.Log.Error("raising the CORRUPT alarm: this member serves no keys", "cause", err)
	}
	a.dispute.Store(&err)
	a.Changed()
}
