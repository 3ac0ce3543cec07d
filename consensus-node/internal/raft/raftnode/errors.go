package raftnode

import (
	"errors"
	"fmt"
)

var (
	// ErrStopped is returned after the node has stopped. The proposal or read was not executed.
	ErrStopped = errors.New("raft: the node has stopped")
	// ErrDropped is wrapped by every error for a proposal that this leader definitely did not
	// propose.
	ErrDropped = errors.New("raft: not proposed")
	// ErrTooManyUncommitted is an ErrDropped returned when the limit on uncommitted entries is
	// reached. Retry later.
	ErrTooManyUncommitted = fmt.Errorf("%w: too many uncommitted entries", ErrDropped)
	// ErrTransferring is an ErrDropped returned during a leadership transfer.
	ErrTransferring = fmt.Errorf("%w: leadership transfer in progress", ErrDropped)
	// ErrConfChangeRefused is an ErrDropped for a membership change that was proposed before an
	// earlier one was applied, or that is invalid for the current configuration. An empty entry
	// replaces it in the log.
	ErrConfChangeRefused = fmt.Errorf("%w: another membership change is pending, or this one is invalid", ErrDropped)
	// ErrSnapshotRefused is wrapped by every error after which the caller still owns the snapshot
	// file.
	ErrSnapshotRefused = errors.New("raft: snapshot refused")
	// ErrSnapshotIgnored is an ErrSnapshotRefused for a snapshot that Raft did not need.
	ErrSnapshotIgnored = fmt.Errorf("%w: it is not newer than the log, or its sender is no longer the leader", ErrSnapshotRefused)
	// ErrSnapshotBusy is an ErrSnapshotRefused returned while another snapshot is being installed.
	ErrSnapshotBusy = fmt.Errorf("%w: another one is being installed", ErrSnapshotRefused)
	// ErrNoSuccessor means that no voter that stays can take over.
	ErrNoSuccessor = errors.New("raft: no member that stays is healthy enough to lead")
	// ErrFaultyTransferee is returned for a transfer to a member that has reported a fault or is degraded.
	ErrFaultyTransferee = errors.New("raft: the member is unhealthy and must not lead")
	// ErrTransferFailed is returned if leadership did not move within one election timeout.
	ErrTransferFailed = errors.New("raft: leadership transfer did not finish within the election timeout")
)

// NotLeaderError reports that a proposal was not made because this node is not the leader.
type NotLeaderError struct {
	// Leader is the ID of the leader known to this node, or 0 if there is none.
	Leader uint64
}

func (e *NotLeaderError) Error() string {
	if e.Leader == 0 {
		return "raft: not proposed: there is no leader"
	}
	return fmt.Sprintf("raft: not proposed: the leader is member %x", e.Leader)
}

// Cause identifies the component whose failure stopped a node.
type Cause string

// The causes of a FatalError.
const (
	// CauseLog means that the log could not be written or synced.
	CauseLog Cause = "raft log"
	// CauseApply means that a committed entry or a snapshot could not be applied.
	CauseApply Cause = "state machine"
	// CauseRaft means that Raft found its state inconsistent, for example after the data directory
	// was lost or replaced.
	CauseRaft Cause = "raft state"
)

// FatalError is the failure that ended Run. The process must exit, because operations on a failed
// disk or state are not retried.
type FatalError struct {
	Cause Cause
	Err   error
}

func (e *FatalError) Error() string { return fmt.Sprintf("%s failed: %v", e.Cause, e.Err) }

func (e *FatalError) Unwrap() error { return e.Err }

// StartError reports that the log and the database are inconsistent. Neither was modified.
type StartError struct {
	// Reason describes the inconsistency.
	Reason string
	// Applied is the database's index. The log can continue from any index in [LogFirst-1,
	// LogLast].
	Applied, LogFirst, LogLast uint64
}

func (e *StartError) Error() string {
	return fmt.Sprintf("%s (database at index %d, log holds %d to %d): the log and the database do not match; "+
		"remove this member and add it again with an empty data directory or, if no other member has the data, "+
		"start with --force-new-cluster, which continues from the database",
		e.Reason, e.Applied, e.LogFirst, e.LogLast)
}
