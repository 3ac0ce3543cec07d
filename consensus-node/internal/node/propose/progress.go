package propose

import (
	"context"
	"sync/atomic"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/entrytimes"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Progress connects a write with the call that waits for it. It is safe for concurrent use once the
// write has been submitted.
type Progress struct {
	// Call is the context of the call, for Packer.CallOf.
	Call context.Context //nolint:containedctx // scoped to the write

	entry atomic.Pointer[entrytimes.Entry]
}

// Stages returns the stages so far of a write that was submitted at the given time.
func (p *Packer) Stages(write *Progress, submitted stage.Time) []stage.Stage {
	packing := stage.Stage{Name: stage.Packing, Start: submitted}
	entry := write.entry.Load()
	if entry == nil || entry.Proposed.Time() == 0 {
		return []stage.Stage{packing}
	}
	packing.End = entry.Proposed.Time()
	return append([]stage.Stage{packing}, entry.Stages(p.cfg.RoundTrip)...)
}

// CallOf returns the context of the call that waits for a command on this node, or nil.
func (p *Packer) CallOf(id uint64) context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.waiting[id]; w != nil && w.progress != nil {
		return w.progress.Call
	}
	return nil
}
