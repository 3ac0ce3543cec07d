package node

import (
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// WriteIDs delivers the outcomes of writes that another member has proposed. A write ID is a unique name that a proxy
// gives to a write, so that it can wait for the outcome at a member that is nearer than the leader. The zero value
// is ready to use.
type WriteIDs struct {
	mu      sync.Mutex
	waiting map[string]func(apply.Outcome)
	// claimed has the callers whose commands are being applied, by command ID. Node.mu guards it.
	claimed map[uint64]func(apply.Outcome)
}

// Await calls done once with the outcome of the command that has the write ID, unless apply has reached that command
// already or gets it in a snapshot. done must not block. The caller must Forget a write ID that it gives up.
func (t *WriteIDs) Await(writeID string, done func(apply.Outcome)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting == nil {
		t.waiting = map[string]func(apply.Outcome){}
	}
	t.waiting[writeID] = done
}

// Forget ends the wait for a write ID. If its command is being applied, done is still called.
func (t *WriteIDs) Forget(writeID string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.waiting, writeID)
}

// claim runs before a command is applied. Apply leaves out the reads of a command that no caller waits for, so a
// caller that comes later must not get that outcome.
func (t *WriteIDs) claim(c *journalv1.Command) {
	if len(c.GetWriteId()) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	done := t.waiting[string(c.GetWriteId())]
	if done == nil {
		return
	}
	delete(t.waiting, string(c.GetWriteId()))
	if t.claimed == nil {
		t.claimed = map[uint64]func(apply.Outcome){}
	}
	t.claimed[c.GetId()] = done
}

func (t *WriteIDs) waits(id uint64) bool { return t.claimed[id] != nil }

func (t *WriteIDs) resolve(outcome apply.Outcome) {
	if done := t.claimed[outcome.ID]; done != nil {
		delete(t.claimed, outcome.ID)
		done(outcome)
	}
}
