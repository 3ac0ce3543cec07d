package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/runninghash"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
)

// askedMax limits the indexes that one request may ask for.
const askedMax = 8

// HashChecker compares this member's running hash (see package runninghash) with those of the other
// members. It implements transport.Witness, and the transport sends no Raft messages to a member
// that differs. If a majority differs from this member, Run fails. A difference with no majority on
// either side is a dispute.
type HashChecker struct {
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
	results map[uint64]runninghash.Comparison
	common  map[uint64]uint64 // the index of the last comparison with each member
}

var _ transport.Witness = (*HashChecker)(nil)

// NewHashChecker completes c, and returns it.
func NewHashChecker(c *HashChecker) *HashChecker {
	c.wake, c.results, c.common = make(chan struct{}, 1), map[uint64]runninghash.Comparison{}, map[uint64]uint64{}
	c.compared, c.tried = make(chan struct{}), map[uint64]bool{}
	c.dispute.Store(new(error))
	return c
}

// Compared returns a channel that is closed once a majority agrees with this member, or the voters have had time
// to show a difference. Until then, no service may learn from it: services keep the highest term, epoch and
// revision that they have seen. It stays open if the member is outvoted.
func (c *HashChecker) Compared() <-chan struct{} { return c.compared }

// state returns the applied state if its generation has a number.
func (c *HashChecker) state() *apply.View {
	if state := c.Node.State(); state != nil && !state.GenerationPending() {
		return state
	}
	return nil
}

// Ask implements transport.Witness. The index of the last comparison gives a second point to members whose
// records began at different indexes.
func (c *HashChecker) Ask(id uint64) []uint64 {
	state := c.state()
	if state == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return []uint64{c.common[id], state.Index}
}

// Answer implements transport.Witness.
func (c *HashChecker) Answer(asked []uint64) *peerv1.History {
	state := c.state()
	if state == nil {
		return &peerv1.History{}
	}
	report := c.Node.RunningHash.Report(state.Index, asked[:min(len(asked), askedMax)])
	report.Generation = state.Generation()
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, result := range c.results {
		if result.DiffersAt == 0 {
			report.AgreesWith = append(report.AgreesWith, id)
		}
	}
	slices.Sort(report.GetAgreesWith()) // so that an unchanged report need not be sent again
	return report
}

// Check implements transport.Witness.
func (c *HashChecker) Check(id uint64, theirs *peerv1.History) error {
	state := c.state()
	if state == nil || theirs != nil && (theirs.GetHead() == nil || theirs.GetGeneration() != state.Generation()) {
		c.Forget(id) // the handshake compares generations
		return nil
	}
	result := runninghash.Comparison{DiffersAt: c.Node.RunningHash.Differs(state.Index, theirs), AgreesWith: theirs.GetAgreesWith(), Unchecked: theirs == nil}
	c.mu.Lock()
	defer c.mu.Unlock()
	before, known := c.results[id]
	c.tried[id] = true
	c.results[id], c.common[id] = result, min(state.Index, theirs.GetHead().GetIndex())
	if !known || before.DiffersAt != 0 || result.DiffersAt != 0 {
		await.Notify(c.wake)
	}
	if result.DiffersAt != 0 {
		return fmt.Errorf("member %x has applied other log entries than this member, at index %d or before", id, result.DiffersAt)
	}
	return nil
}

// Differs reports whether a member's report shows other entries in this generation. Unlike Check, it records nothing.
func (c *HashChecker) Differs(theirs *peerv1.History) bool {
	state := c.state()
	return state != nil && theirs.GetGeneration() == state.Generation() && c.Node.RunningHash.Differs(state.Index, theirs) != 0
}

// Forget implements transport.Witness.
func (c *HashChecker) Forget(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.results[id]; known || !c.tried[id] {
		c.tried[id] = true
		delete(c.results, id)
		delete(c.common, id)
		await.Notify(c.wake)
	}
}

// ErrNoMajority is wrapped by the error of Dispute until a majority has decided which data is right.
var ErrNoMajority = errors.New("neither side has a majority")

// Dispute returns an error while a voter differs from this member and neither side has a majority, and
// once the member is outvoted.
func (c *HashChecker) Dispute() error { return *c.dispute.Load() }

// Differing returns how many members were last found to differ from this one.
func (c *HashChecker) Differing() (members int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, result := range c.results {
		if result.DiffersAt != 0 {
			members++
		}
	}
	return members
}

// Run judges the comparisons until ctx ends. It returns the error of datadir.Dir.Reject if a majority differs.
func (c *HashChecker) Run(ctx context.Context) error {
	release := sync.OnceFunc(func() { close(c.compared) })
	settled := time.After(c.Settle) // nil while nothing is in doubt
	for due := false; ; {
		switch verdict, differing, complete := c.judge(); {
		case verdict == runninghash.Outvoted:
			revision, _ := c.Node.Revisions()
			err := c.Dir.Reject(fmt.Sprintf("this member's data, at revision %d, differs from that of the majority (%s), "+
				"as it does after their disks or its own were rolled back; it may have writes that they lack", revision, differing))
			c.dispute.Store(&err) // the process serves on while it stops
			return err
		case verdict == runninghash.Sound && (complete || due):
			settled, due = nil, false
			c.setDispute(nil)
			release()
		case due:
			c.setDispute(fmt.Errorf("this member's data differs from that of %s, and %w: start or upgrade the other voters "+
				"or, to choose a side, stop all members and start one with --force-new-cluster", differing, ErrNoMajority))
			release()
		case settled == nil:
			settled = time.After(c.Settle)
		}
		select {
		case <-c.wake:
		case <-settled:
			due = true
		case <-ctx.Done():
			return nil
		}
	}
}

// judge returns the verdict, the names of the voters that differ, and whether enough voters have been asked.
func (c *HashChecker) judge() (_ runninghash.Verdict, names string, complete bool) {
	list := c.Node.Members()
	c.mu.Lock()
	defer c.mu.Unlock()
	var voters []uint64
	answered, untried := 0, 0
	for _, m := range list.Members() {
		if m.Learner {
			continue
		}
		voters = append(voters, m.ID)
		if result, ok := c.results[m.ID]; m.ID == c.MemberID || ok && result.DiffersAt == 0 && !result.Unchecked {
			answered++
		} else if !c.tried[m.ID] {
			untried++
		}
	}
	verdict, differing := runninghash.Judge(c.MemberID, voters, c.results)
	for _, id := range differing {
		m, _ := list.Get(id)
		names += ", " + cmp.Or(m.Name, fmt.Sprintf("%x", id))
	}
	return verdict, strings.TrimPrefix(names, ", "), untried == 0 || answered > len(voters)/2
}

func (c *HashChecker) setDispute(err error) {
	switch before := c.Dispute(); {
	case fmt.Sprint(before) == fmt.Sprint(err):
		return
	case err == nil:
		c.Log.Info("the CORRUPT alarm of this member has ended")
	default:
		c.Log.Error("raising the CORRUPT alarm: this member serves no keys", "cause", err)
	}
	c.dispute.Store(&err)
	c.Changed()
}
