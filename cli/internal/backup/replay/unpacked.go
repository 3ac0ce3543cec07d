package replay

import (
	"context"
	"os"
	"slices"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// unpackedMax limits the copies of snapshots that a Replayer keeps on disk, unless more are in use.
const unpackedMax = 2

// unpacked is a temporary copy of a snapshot's database, to which replays may have added later revisions. Replaying a
// revision again writes the same rows, so one copy serves every target from the snapshot on.
type unpacked struct {
	file *os.File
	// name is that of the snapshot, and state what it held before any replay.
	name  string
	state follow.State
	// inUse keeps a nested View from writing to a database that is being read.
	inUse bool
}

// unpack returns a copy of a snapshot that was not in use, and marks it as in use. It reads the snapshot only if there
// is no such copy.
func (r *Replayer) unpack(ctx context.Context, s archive.Snapshot, tempDir string) (*unpacked, error) {
	for _, u := range r.unpacked {
		if !u.inUse && u.name == s.Name() {
			u.inUse = true
			return u, nil
		}
	}
	for _, u := range slices.Backward(slices.Clone(r.unpacked)) { // a command returns to its first snapshot
		if !u.inUse && len(r.unpacked) >= unpackedMax {
			r.discard(u)
		}
	}
	file, err := host.CreateScratch(tempDir)
	if err != nil {
		return nil, err
	}
	u := &unpacked{file: file, name: s.Name(), inUse: true}
	r.unpacked = append(r.unpacked, u)
	if u.state, err = r.fetch(ctx, s, file); err != nil {
		r.discard(u)
		return nil, err
	}
	return u, nil
}

func (r *Replayer) discard(u *unpacked) {
	_ = u.file.Close() // nothing reads it again
	r.unpacked = slices.DeleteFunc(r.unpacked, func(other *unpacked) bool { return other == u })
}

// Close frees the temporary files that View has kept.
func (r *Replayer) Close() {
	for len(r.unpacked) > 0 {
		r.discard(r.unpacked[0])
	}
}
