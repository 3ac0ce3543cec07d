package space

import (
	"fmt"
	"os"
	"path/filepath"
)

// copyMarginShare is the share of the reserve that a copy claims beyond its estimated size.
const copyMarginShare = 4

// copies accounts for the files that are being written to replace the database.
type copies struct {
	claimed int64
	// written is the most that was seen of them. The replaced file is freed a little after the copy
	// loses its own name, so this falls only when a claim is released.
	written int64
}

// ClaimCopy reserves space for a copy of the database until release is called, or returns an error
// if the copy would leave the member low on space. A copy that is smaller than the database frees
// space in the end, so it may use half of the reserve. A member that is low already takes any copy
// that fits: nothing else shrinks its database, or lets it catch up when the quorum needs it.
func (m *Monitor) ClaimCopy(bytes int64) (release func(), err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	needed := bytes
	if volume, err := m.cfg.Volume(); err == nil { // otherwise let the copy try
		reserve := Reserve(volume)
		available := volume.FreeBytes - (m.copies.claimed - m.copies.writtenBytes(m.cfg.Database.Path()))
		needed += reserve / copyMarginShare
		switch {
		case m.state.Low:
			needed = min(needed, 2*bytes)
		case needed < m.cfg.Database.Size():
			available -= reserve / 2
		default:
			available -= reserve
		}
		if available < needed {
			return nil, fmt.Errorf("the disk has %d bytes available and a copy of the database needs %d", max(available, 0), needed)
		}
	}
	m.copies.claimed += needed
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.copies.claimed, m.copies.written = m.copies.claimed-needed, 0
		m.makeDue()
	}, nil
}

// writtenBytes returns how much of the claimed space the files beside the database already use.
func (c *copies) writtenBytes(database string) int64 {
	if c.claimed == 0 {
		return 0
	}
	var present int64
	entries, _ := os.ReadDir(filepath.Dir(database)) // what cannot be read counts as nothing
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && entry.Name() != filepath.Base(database) {
			present += info.Size()
		}
	}
	c.written = min(max(c.written, present), c.claimed) // bbolt extends its file ahead, sparsely
	return c.written
}
