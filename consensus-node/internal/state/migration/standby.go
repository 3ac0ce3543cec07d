package migration

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

var (
	errStandby = status.Error(codes.FailedPrecondition,
		`holdfast: the cluster is a standby and accepts no writes until "holdfast standby promote": write to the primary`)
	errIncomplete = status.Error(codes.FailedPrecondition,
		"holdfast: the standby has only a part of a snapshot of the primary, so it cannot be promoted")
	errForced = status.Error(codes.FailedPrecondition,
		"holdfast: the cluster was promoted by force, so it cannot follow its old primary again")
	errOldMigrator = status.Error(codes.FailedPrecondition, `holdfast: the cluster is a standby: use "holdfast standby"`)
)

// IsStandby reports whether state is that of a standby, which may have been promoted. A standby is an import that
// records its progress and can be promoted without its source.
func IsStandby(state *migrationv1.State) bool { return state.GetStepUnixMs() != 0 }

// Complete reports whether a cluster at revision head has all keys of the source as of that revision, and has
// reached the first snapshot.
func Complete(state *migrationv1.State, head int64) bool {
	return head >= max(state.GetBaseRevision(), state.GetClaim().GetSnapshotRevision())
}

// WriteError returns the error for a client's write or keepalive while the import in state is active.
func WriteError(state *migrationv1.State) error {
	if IsStandby(state) {
		return errStandby
	}
	return ErrImporting
}

// CheckPromotion returns an error unless a cluster at revision head can be promoted by force, bump revisions higher.
func (im *Import) CheckPromotion(head, bump int64) error {
	switch {
	case !im.Active():
		return ErrClaim
	case bump < 0 || bump > revisionMax-head:
		return Invalid("revision %d cannot be raised by %d", head, bump)
	case !Complete(im.state, head):
		return errIncomplete
	}
	return nil
}

// DescribeStandby returns the lag of a cluster at revision head, or nil if it is not a standby. The lag is the age of
// a stored time, so it grows whenever the steps stop, whatever the cause.
func DescribeStandby(state *migrationv1.State, head, nowUnixMs int64) *statusv1.Standby {
	if !Active(state) || !IsStandby(state) {
		return nil
	}
	// A time in the future counts too, or a clock that was set back would hide the lag.
	age := func(unixMs int64) uint64 { return uint64(max(nowUnixMs-unixMs, unixMs-nowUnixMs)) }
	standby := &statusv1.Standby{SilentMs: age(state.GetStepUnixMs()), PrimaryRefused: state.GetClaim().GetSourceRefused()}
	if current := state.GetProgress().GetCurrentUnixMs(); current != 0 && Complete(state, head) {
		standby.LagMs = new(age(current))
	}
	return standby
}
