package peers

import "github.com/holdfastdb/holdfast/services/base/await"

// Events notifies a Tracker of changes of the membership. Its methods do not block and are safe for concurrent use.
type Events struct {
	changed, removed chan struct{}
}

// NewEvents returns an Events with nothing pending.
func NewEvents() *Events {
	return &Events{changed: make(chan struct{}, 1), removed: make(chan struct{}, 1)}
}

// Changed reports that the member list, or a member's address, may have changed.
func (e *Events) Changed() { await.Notify(e.changed) }

// Removed reports that a peer considers this member removed. This member may never receive the log entry that
// removes it.
func (e *Events) Removed() { await.Notify(e.removed) }
