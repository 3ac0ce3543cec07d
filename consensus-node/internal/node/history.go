package node

import (
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/history"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// History is the node's history.Record. It is safe for concurrent use, and is never behind a published View.
type History struct {
	mu     sync.Mutex
	record *history.Record
}

func (h *History) load(s Store, state *apply.View) error {
	record, err := history.Load(s.ForEach, state)
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.record = record
	return nil
}

func (h *History) add(data []byte, revision int64, result *apply.Result) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.record.Add(data, revision, result)
}

// Origin returns how the generation began.
func (h *History) Origin() peerv1.Origin {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record.Origin()
}

// Report is history.Record.Report.
func (h *History) Report(head uint64, asked []uint64) *peerv1.History {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record.Report(head, asked)
}

// Differs is history.Record.Differs.
func (h *History) Differs(head uint64, theirs *peerv1.History) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record.Differs(head, theirs)
}
