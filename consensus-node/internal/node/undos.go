package node

import (
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/undolog"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// Undos holds the revisions that undos have written; see package undolog. It is safe for concurrent
// use, and is never behind a published View.
type Undos struct {
	mu  sync.Mutex
	log undolog.Log
}

// Log returns a copy of the log.
func (u *Undos) Log() *undolog.Log {
	u.mu.Lock()
	defer u.mu.Unlock()
	return new(u.log)
}

func (u *Undos) load(s Store) (err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.log, err = undolog.Load(s.ForEach)
	return err
}

// add records the transactions of an entry that was applied at a revision, and appends the changed
// rows to its batch.
func (u *Undos) add(entry *journalv1.Entry, revision, compact int64, result *apply.Result) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i, command := range entry.GetCommands() {
		if reached := result.Outcomes[i].Revision; reached > revision {
			revision = reached
			u.log.Add(revision, command.GetTxn(), &result.Batch)
		}
	}
	u.log.Trim(compact, &result.Batch)
}
