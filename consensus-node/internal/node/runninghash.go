package node

import (
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/runninghash"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// RunningHash is the node's runninghash.Record. It is safe for concurrent use, and is never behind a published View.
type RunningHash struct {
	mu     sync.Mutex
	record *runninghash.Record
}

func (h *RunningHash) load(s Store, state *apply.View) error {
	record, err := runninghash.Load(s.ForEach, state)
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.record = record
	return nil
}

func (h *RunningHash) add(data []byte, revision int64, result *apply.Result) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.record.Add(data, revision, result)
}

// Origin returns how the generation began.
func (h *RunningHash) Origin() peerv1.Origin {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record.Origin()
}

// Report is runninghash.Record.Report.
func (h *RunningHash) Report(head uint64, asked []uint64) *peerv1.History {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record.Report(head, asked)
}

// Differs is runninghash.Record.Differs.
func (h *RunningHash) Differs(head uint64, theirs *peerv1.History) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record.Differs(head, theirs)
}
