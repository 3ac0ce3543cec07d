package wal

import "fmt"

// DamageError reports that a durable part of the log is corrupt or missing. The log has not been
// modified.
type DamageError struct {
	File   string // path of the damaged or missing file
	Offset int64  // offset of the record or group that contains the first bad byte
	Reason string
	// Survives is the index of the last intact entry before the damage, or the snapshot's index if
	// no entry follows the snapshot.
	Survives uint64
}

// Error returns a one-line description.
func (e *DamageError) Error() string {
	return fmt.Sprintf("the raft log is damaged: %s at byte %d: %s; the log is intact up to index %d; %s",
		e.File, e.Offset, e.Reason, e.Survives, hint)
}

// hint lists the recovery options. Truncating the log manually is not one, because it could undo a
// vote or an acknowledged write.
const hint = "to recover, put the file back if it was moved; or remove this member from the cluster, empty its data directory and " +
	"add it again, so that it copies the data from the other members; or, if no other member has the data, start with " +
	"--force-new-cluster, which keeps the database and the intact entries after it"
