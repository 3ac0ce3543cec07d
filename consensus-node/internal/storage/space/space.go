// Package space monitors the free space on the volume of a member's data directory, and decides
// when the member is low on disk space. A defragmentation and a snapshot from the leader each write
// a second copy of the database, so the package also divides the free space between those copies.
//
// A member is low on space when less than the reserve is free. The reserve is an eighth of the
// volume, between 10 and 64 MiB; see [Reserve]. It leaves room for the writes that are already in
// progress, and for the deletions and compactions that free space again. If the
// Raft log is on a separate volume, half of that volume's reserve must be free.
package space

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// ErrLow is wrapped by State.Err.
var ErrLow = errors.New(health.LowDiskSpace)

const (
	reserveShare    = 8
	reserveBytesMax = 64 << 20
	// commitBytes is the space that commits may need beyond their new data, even for a deletion. A commit
	// rewrites whole pages, which can each hold four of the largest values, and cannot reuse the pages that
	// the commit before it has freed. It is the least reserve.
	commitBytes = 10 << 20
	// burstMarginBytes is the free space that a burst of writes leaves, unless the reserve is smaller. Beyond the
	// commits' needs, the log may preallocate a segment of about the same size.
	burstMarginBytes = 2 * commitBytes
	// A member that is low on space recovers only when the reserve plus 1/recoveryShare of it is free, so
	// that it does not flap.
	recoveryShare = 4
	// A check is due each time 1/checkShare of the reserve has been written to the log.
	checkShare = 16
	// Free pages up to 1/scatteredShare of the database's size are not counted as usable, because they may be
	// too scattered for large values.
	scatteredShare = 4
	// With ampleBytes of free space even the largest backlog of writes fits, so writes need not pass Admits.
	ampleBytes = 512 << 20
	// Admits keeps at least 1/floorShare of the reserve free for deletions.
	floorShare = 4
	// Admits does not treat pending changes of less than burstBytesMin as a burst.
	burstBytesMin = 1 << 20
	// logSpareBytes of the log are kept for votes and snapshot records.
	logSpareBytes = 16 << 10
)

// Reserve returns the free space below which a member on the volume is low on space.
func Reserve(volume vfs.Usage) int64 {
	return min(max(volume.TotalBytes/reserveShare, commitBytes), volume.TotalBytes/2, reserveBytesMax)
}

// Database is the part of the store that a Monitor reads; see package store.
type Database interface {
	Size() int64
	SizeInUse() int64
	Pending() int64
	DiskFull() bool
	Path() string
}

// Config holds a Monitor's inputs, which must be safe for concurrent use. Only LogVolume is optional.
type Config struct {
	// Volume returns the size and free space of the volume.
	Volume   func() (vfs.Usage, error)
	Database Database
	// LogVolume measures the volume of a Raft log that is outside the data directory.
	LogVolume func() (vfs.Usage, error)
	// LogPreallocated returns how many bytes the Raft log can take without allocating.
	LogPreallocated func() int64
}

// State is the result of one check.
type State struct {
	// Low means that the member is low on space.
	Low bool
	// FreeBytes is the free space of the volume, ReserveBytes its Reserve.
	FreeBytes, ReserveBytes int64
	// HeadroomBytes is how many bytes of entries the log can safely take.
	HeadroomBytes int64
	// Shortage is the zero value unless the member waits for a snapshot that does not fit.
	Shortage Shortage
	// ofLog means that FreeBytes and ReserveBytes describe the log's volume, which is low.
	ofLog bool
}

// Shortage describes a snapshot that the data directory's volume cannot hold.
type Shortage struct {
	// NeededBytes must be free to receive SnapshotBytes, and only FreeBytes are.
	SnapshotBytes, FreeBytes, NeededBytes int64
}

// Err returns an error that wraps ErrLow and names the remedy, or nil if space is neither low nor short.
func (s State) Err() error {
	if short := s.Shortage; short != (Shortage{}) {
		return fmt.Errorf("%w: the data directory's volume has %d bytes free and needs %d to receive the leader's snapshot of %d bytes; "+
			"the member catches up by itself when space is freed", ErrLow, short.FreeBytes, short.NeededBytes, short.SnapshotBytes)
	}
	if !s.Low {
		return nil
	}
	volume := "the data directory's volume"
	if s.ofLog {
		volume = "the volume of --wal-dir"
	}
	return fmt.Errorf("%w: %s has %d bytes free and needs %d; the member recovers by itself when space is freed",
		ErrLow, volume, s.FreeBytes, s.ReserveBytes+s.ReserveBytes/recoveryShare)
}

// Monitor tracks one volume. Its methods are safe for concurrent use.
type Monitor struct {
	cfg Config
	due chan struct{}
	// untilDue is how many more bytes may be written before a check is due.
	untilDue atomic.Int64
	scarce   atomic.Bool // less than ampleBytes were free at the last check
	// floorBytes is the free space that Admits keeps on the database's volume.
	floorBytes atomic.Int64
	// refusedBytes is the size of the last received snapshot if it did not fit.
	refusedBytes atomic.Int64

	mu     sync.Mutex
	state  State
	copies copies
}

// NewMonitor returns a Monitor that has not checked the volume yet.
func NewMonitor(cfg Config) *Monitor { return &Monitor{cfg: cfg, due: make(chan struct{}, 1)} }

// Wrote records that the log has grown by bytes. It never blocks.
func (m *Monitor) Wrote(bytes int) {
	if m.untilDue.Add(-int64(bytes)) <= 0 {
		await.Notify(m.due)
	}
}

// Due receives a value when Check should not wait for its next interval: after heavy writes, and
// after a copy of the database.
func (m *Monitor) Due() <-chan struct{} { return m.due }

// State returns the result of the last successful check.
func (m *Monitor) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// Check measures the volume. If that fails it returns the previous state and the error.
func (m *Monitor) Check() (State, error) {
	state, unclaimed, err := m.measure()
	if err != nil {
		return state, err
	}
	usable := max(0, unclaimed)
	if state.Low { // not under mu: the log is locked while it syncs
		usable += m.cfg.LogPreallocated()
	}
	state.HeadroomBytes = max(0, usable/2-logSpareBytes) // each entry goes to the log and to the database
	return state, nil
}

// Scarce reports whether so little space was free at the last check that writes must pass Admits.
func (m *Monitor) Scarce() bool { return m.scarce.Load() }

// Admits reports whether the volume can take a write of cost bytes on top of the backlog, which is
// the writes that were admitted and are not applied yet. Without this a burst could fill a small
// volume between two checks. A write is always admitted if there is no backlog and little to commit.
func (m *Monitor) Admits(cost, backlog int64) bool {
	unwritten := m.unwrittenBytes()
	if backlog == 0 && unwritten < burstBytesMin {
		return true
	}
	if log, ok := m.logVolume(); ok && backlog+cost > log.FreeBytes-Reserve(log)/floorShare {
		return false
	}
	volume, err := m.cfg.Volume()
	return err != nil || 2*(backlog+cost) <= volume.FreeBytes-unwritten-m.floorBytes.Load()
}

// unwrittenBytes returns the size of the pending changes, less what a running commit has already added to the
// file. Call it before measuring the volume, so that a commit that ends in between is not missed.
func (m *Monitor) unwrittenBytes() int64 {
	db := m.cfg.Database
	pending := db.Pending()
	return max(pending-max(vfs.AllocatedBytes(db.Path())-db.Size(), 0), 0)
}

// measure updates the state. It also returns the free space less what pending commits will take.
func (m *Monitor) measure() (_ State, unclaimed int64, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	unwritten := m.unwrittenBytes()
	volume, err := m.cfg.Volume()
	if err != nil {
		m.untilDue.Store(reserveBytesMax / checkShare)
		return m.state, 0, err
	}
	db, reserve := m.cfg.Database, Reserve(volume)
	m.untilDue.Store(reserve / checkShare)
	m.scarce.Store(volume.FreeBytes < ampleBytes)

	// Commits fill the database's free pages before they grow the file, so those pages lower the free disk
	// space that the member needs. They lower it by at most half of the reserve, because the Raft log cannot
	// use them. Some are not counted, because they may be too scattered for large values.
	reusable := max(db.Size()-db.SizeInUse()-db.Size()/scatteredShare, 0) - unwritten
	unclaimed = volume.FreeBytes + min(reusable, 0)
	credit := min(max(reusable, 0), reserve/2)
	m.floorBytes.Store(max(min(reserve, burstMarginBytes)-credit, reserve/floorShare))
	// Space that a running copy of the database has written counts as free, because it comes back when the
	// copy replaces the database.
	if volume.FreeBytes >= reserve/2 {
		credit += m.copies.writtenBytes(db.Path())
	}
	needed := reserve
	if m.state.Low {
		needed += reserve / recoveryShare
	}
	state := State{Low: unclaimed < needed-credit || db.DiskFull(), FreeBytes: volume.FreeBytes, ReserveBytes: reserve}
	if log, ok := m.logVolume(); ok {
		state, unclaimed = m.withLog(state, log), min(unclaimed, log.FreeBytes)
	}
	m.state = state
	m.state.Shortage = m.shortage(volume)
	return m.state, unclaimed, nil
}

// logVolume measures the log's own volume. ok is false if it has none or the measurement fails.
func (m *Monitor) logVolume() (_ vfs.Usage, ok bool) {
	if m.cfg.LogVolume == nil {
		return vfs.Usage{}, false
	}
	log, err := m.cfg.LogVolume()
	return log, err == nil
}

// withLog adds the log's own volume to the state of the data directory's. The caller holds mu.
func (m *Monitor) withLog(state State, log vfs.Usage) State {
	reserve := Reserve(log) / 2
	m.untilDue.Store(min(state.ReserveBytes, reserve) / checkShare)
	m.scarce.Store(min(state.FreeBytes, log.FreeBytes) < ampleBytes)
	needed := reserve
	if m.state.Low {
		needed += reserve / recoveryShare
	}
	if state.Low || log.FreeBytes >= needed {
		return state
	}
	return State{Low: true, FreeBytes: log.FreeBytes, ReserveBytes: reserve, ofLog: true}
}
