package node

import (
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/revtime"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Times holds the times of the node's revisions; see package revtime. It is safe for concurrent use, and is never
// behind a published View.
type Times struct {
	mu      sync.Mutex
	times   revtime.Map
	clock   revtime.Clock
	current bool
}

func (t *Times) setCurrent(current bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current = current
}

// Stamp sets the time of an entry that the node is about to propose. Raft refuses the entry unless the node leads.
func (t *Times) Stamp(entry *journalv1.Entry, leads bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	entry.UnixMs, entry.ClockJumpsMs = now.UnixMs, now.JumpsMs
	if leads { // otherwise a slow first commit would look like a jump
		t.observe(now, true)
	}
}

// View returns the times as this member's clock judges them now.
func (t *Times) View() revtime.View {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.times.View(t.now())
}

func (t *Times) now() revtime.Stamp {
	machine := host.Current()
	return t.clock.Read(machine.Now().UnixMilli(), machine.Uptime().Milliseconds())
}

func (t *Times) load(s Store) error {
	times, err := revtime.Load(s.ForEach)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.times = times
	t.observe(times.Last(), false)
	return nil
}

func (t *Times) observe(at revtime.Stamp, fresh bool) {
	if at.UnixMs != 0 {
		t.clock.Observe(at, host.Current().Uptime().Milliseconds(), fresh)
	}
}

func stampOf(entry *journalv1.Entry) revtime.Stamp {
	return revtime.Stamp{UnixMs: entry.GetUnixMs(), JumpsMs: entry.GetClockJumpsMs()}
}

// begin shows an entry's stamp to the clock. It is called before the entry is applied, which may take long.
func (t *Times) begin(entry *journalv1.Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.observe(stampOf(entry), t.current)
}

// add records that an entry has raised the revision from before to after, and appends the changed rows to its batch.
func (t *Times) add(entry *journalv1.Entry, before, after, compact int64, batch *dbformat.Batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch at := stampOf(entry); {
	case at.UnixMs == 0:
	case after == before:
		t.times.Reached(after, at, batch)
	case !slices.ContainsFunc(entry.GetCommands(), imports): // imported revisions were written earlier
		t.times.Add(before+1, after, at, batch)
	}
	t.times.Trim(compact, batch)
}

func imports(c *journalv1.Command) bool { return c.GetImportStep() != nil }
