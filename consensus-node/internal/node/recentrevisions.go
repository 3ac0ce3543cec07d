package node

import "sync"

// recentRevisions remembers the revision before each of the latest entries that raised it.
type recentRevisions struct {
	mu    sync.Mutex
	ring  [256]raise
	count int // of all raises so far
}

type raise struct {
	index  uint64
	before int64
}

func (r *recentRevisions) add(index uint64, before int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ring[r.count%len(r.ring)] = raise{index, before}
	r.count++
}

// at returns the revision after the entry at index, given that of a later state. If it no longer remembers
// that far back, the result is higher, but never above latest.
func (r *recentRevisions) at(index uint64, latest int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	revision := latest
	for i := r.count - 1; i >= max(0, r.count-len(r.ring)); i-- {
		entry := r.ring[i%len(r.ring)]
		if entry.index <= index {
			break
		}
		revision = min(revision, entry.before)
	}
	return revision
}

// RevisionAt returns a revision that includes the log entry at index, and as few later ones as the node
// can distinguish. It is neither compacted in view nor above its revision. view must include that entry.
func (n *Node) RevisionAt(view *View, index uint64) int64 {
	return max(n.recent.at(index, view.KV.Revision()), view.KV.CompactRevision())
}
