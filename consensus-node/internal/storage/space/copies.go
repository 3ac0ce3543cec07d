package space

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/await"
)

// A copy of the database reserves 1/copyMarginShare of the volume's Reserve on top of its estimated size.
const copyMarginShare = 4

// copies accounts for the files that are being written to replace the database.
type copies struct {
	claimed int64
	// written is the highest total size seen of those files. It falls only when a reservation is released,
	// because the space of the old database is freed a little after the copy is renamed over it.
	written int64
}

// ClaimCopy reserves space for a copy of the database until release is called, or returns an error if the
// copy would leave the member low on space. A copy that is smaller than the database frees space in the end,
// so it may use half of the space that is otherwise kept free (Reserve). A member that is low already may use
// all of it, and needs at most twice the copy's size: nothing else shrinks a database that has filled its
// volume, and the quorum may depend on the member catching up.
func (m *Monitor) ClaimCopy(bytes int64) (release func(), err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	needed := bytes
	if volume, err := m.cfg.Volume(); err == nil { // otherwise let the copy try
		var available int64
		if needed, available = m.room(volume, bytes); available < needed {
			return nil, fmt.Errorf("the disk has %d bytes available and a copy of the database needs %d", max(available, 0), needed)
		}
	}
	m.copies.claimed += needed
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.copies.claimed, m.copies.written = m.copies.claimed-needed, 0
		await.Notify(m.due)
	}, nil
}

// ErrCopyOutgrown means that a copy of the database needs more space than it has claimed, and than is free.
var ErrCopyOutgrown = errors.New("the copy of the database is larger than expected, and would leave the disk too full")

// CheckCopy returns ErrCopyOutgrown if a copy has used up its claim, and more bytes would take space that
// ClaimCopy keeps free. A change of permissions can make a copy many times larger than its estimate.
func (m *Monitor) CheckCopy(size, more int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if size < m.copies.claimed {
		return nil
	}
	volume, err := m.cfg.Volume()
	if err != nil {
		return nil // let the copy try
	}
	kept := Reserve(volume)
	if shrinks := size+more < m.cfg.Database.Size(); shrinks && m.state.Low {
		kept = 0
	} else if shrinks {
		kept /= 2
	}
	if volume.FreeBytes-more < kept {
		return fmt.Errorf("%w (it has reached %d bytes, and %d are free)", ErrCopyOutgrown, size, volume.FreeBytes)
	}
	return nil
}

// ClaimSnapshot is ClaimCopy for a received snapshot. State reports a refusal until the snapshot would fit.
func (m *Monitor) ClaimSnapshot(bytes int64) (release func(), err error) {
	if release, err = m.ClaimCopy(bytes); err != nil {
		m.refusedBytes.Store(bytes)
		await.Notify(m.due)
		return nil, err
	}
	m.ForgetSnapshot()
	return release, nil
}

// ForgetSnapshot withdraws the report of a refused snapshot, which the member no longer needs.
func (m *Monitor) ForgetSnapshot() { m.refusedBytes.Store(0) }

// shortage returns what a refused snapshot still lacks on the volume. The caller holds mu.
func (m *Monitor) shortage(volume vfs.Usage) Shortage {
	bytes := m.refusedBytes.Load()
	if bytes == 0 {
		return Shortage{}
	}
	needed, available := m.room(volume, bytes)
	if available >= needed {
		m.refusedBytes.CompareAndSwap(bytes, 0)
		return Shortage{}
	}
	return Shortage{SnapshotBytes: bytes, FreeBytes: volume.FreeBytes, NeededBytes: volume.FreeBytes + needed - available}
}

// room returns the space that a copy needs with its margin, and the space that it may use. The caller holds mu.
func (m *Monitor) room(volume vfs.Usage, bytes int64) (needed, available int64) {
	reserve := Reserve(volume)
	available = volume.FreeBytes - (m.copies.claimed - m.copies.writtenBytes(m.cfg.Database.Path()))
	needed = bytes + reserve/copyMarginShare
	switch {
	case m.state.Low:
		return min(needed, 2*bytes), available
	case needed < m.cfg.Database.Size():
		return needed, available - reserve/2
	}
	return needed, available - reserve
}

// writtenBytes returns how much of the reserved space the other files in the database's directory already
// use.
func (c *copies) writtenBytes(database string) int64 {
	if c.claimed == 0 {
		return 0
	}
	var present int64
	entries, _ := os.ReadDir(filepath.Dir(database)) // a directory that cannot be read counts as empty
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && entry.Name() != filepath.Base(database) {
			present += info.Size()
		}
	}
	// The cap is needed because bbolt grows its file in advance, as a sparse file.
	c.written = min(max(c.written, present), c.claimed)
	return c.written
}
