package migrate

import (
	"errors"
	"slices"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

var (
	errOldStandby = errors.New("--to runs a release that cannot be a standby: upgrade all of its members")
	errEmptied    = errors.New("the standby is already promoted, and --from is empty, so it was not fenced")
	errReplaced   = errors.New("--to is fenced, because another cluster has replaced it: " +
		"to make it a standby, delete its data")
)

// runMigration is "migrate run".
func runMigration(*state) plan { return do(readSource, readTarget).then(beginMigration) }

func beginMigration(s *state) plan {
	if s.err = s.contactError(); s.err != nil || s.opened() {
		return keepRunning(s)
	}
	return do(checkV2).then(keepRunning)
}

// runStandby is "standby run". Once the copy has begun, it waits for either side without limit.
func runStandby(*state) plan { return do(awaitTarget, checkFlags).then(keepRunning) }

// keepRunning chooses the work of a "run" command for the state of the target.
func keepRunning(s *state) plan {
	purpose := s.claim().GetPurpose()
	following := purpose == migrationv1.Purpose_PURPOSE_FOLLOW
	switch s.hold(); {
	case errors.Is(s.err, errDisplaced):
		s.displaced = s.displaced || s.last != relayLeases
		return do(cleanUp, awaitTarget).then(keepRunning)
	case errors.Is(s.err, errUnfenced):
		return s.call(fenceOldPrimary, relayAgain)
	case s.err != nil || s.last == relayLeases:
		return end(s.err)
	case s.standby && s.target.GetNowUnixMs() == 0:
		return end(errOldStandby)
	case s.standby && s.opened():
		s.guarded = false
		return do(startGuard).then(guard)
	case !s.standby && s.claim().GetStandby():
		return refuse(`the target is a standby: use "holdfast standby run"`)
	case s.retired():
		return end(errRetired)
	case s.opened():
		return do(relayLeases).then(keepRunning)
	case !s.standby && following && s.displaced:
		return refuse(`another "holdfast migrate run" has taken over the target`)
	case !s.started():
		return do(download, claimToFollow).then(copySource)
	case purpose == migrationv1.Purpose_PURPOSE_CUTOVER || s.standby && following:
		return do(awaitTurn, readSource).then(awaitSource)
	}
	return do(readSource).then(awaitSource)
}

// awaitSource claims the target once the source answers. It reads the target after the wait for the source, during
// which it can be promoted.
func awaitSource(s *state) plan {
	if s.cause = s.contactError(); s.last == awaitTurn {
		return keepRunning(s)
	}
	return do(awaitTarget).then(claimIfUnchanged)
}

// claimIfUnchanged claims the target, unless another command has done so during the wait.
func claimIfUnchanged(s *state) plan {
	switch {
	case s.err != nil:
	case succeeded(s.seen, s.target.GetState()):
		s.err = errDisplaced
	case errors.Is(s.cause, errSilent):
		return do(readSource).then(awaitSource)
	case s.cause != nil:
		s.err = s.cause
	default:
		return do(checkHistory, claimToFollow).then(copySource)
	}
	return keepRunning(s)
}

// succeeded reports whether the claim in seen is no longer valid in the state now.
func succeeded(seen, now *migrationv1.State) bool {
	return now.GetFinished() != nil || now.GetClaim().GetToken() != seen.GetClaim().GetToken()
}

// copySource copies under a new claim, and decides after a failure on the way there or in the copy.
func copySource(s *state) plan {
	switch s.cause = s.err; {
	case s.last == copyChanges && s.standby && s.interrupted:
		return do(releaseClaim).then(endWithCause)
	case errors.Is(s.err, follow.ErrDiverged):
		return do(recordRefusal).then(endUnlessPromoted)
	case errors.Is(s.err, errDisplaced):
		return keepRunning(s)
	case s.err != nil:
		return endUnlessPromoted(s)
	case s.standby && s.target.GetState().GetStepUnixMs() == 0:
		return end(errOldStandby)
	}
	s.hold()
	return do(copyChanges).then(copySource)
}

// endUnlessPromoted ends a copy that has failed. A forced promotion does not wait for the copy, which can thus meet
// the returning primary before it notices the promotion. The command must then stay and fence that primary.
func endUnlessPromoted(s *state) plan {
	if !s.standby || s.interrupted || !s.started() {
		return endWithCause(s)
	}
	return do(cleanUp, awaitTarget).then(guardIfPromoted)
}

func guardIfPromoted(s *state) plan {
	if s.err != nil || !s.opened() {
		return endWithCause(s)
	}
	return keepRunning(s)
}

// relayAgain follows the repair of a migration's fence. The relay notices by itself what has prevented that.
func relayAgain(*state) plan { return do(relayLeases).then(keepRunning) }

// guard keeps the old primary of a promoted standby fenced, until the promotion is undone.
func guard(s *state) plan {
	if s.err != nil {
		return end(s.err)
	}
	return s.call(fenceOldPrimary, keepGuarding)
}

func keepGuarding(s *state) plan {
	known := s.guarded && s.last != raiseFence
	switch s.guarded = s.err == nil; {
	case s.guarded && !known:
		return do(reportFence, pauseGuard).then(guard)
	case s.guarded, errors.Is(s.err, errSilent), errors.Is(s.err, errEmptied):
		return do(pauseGuard).then(guard)
	}
	return keepRunning(s)
}

// fenceOldPrimary raises the fence of the promotion in seen, unless it is in effect. It reads the target after the
// source, so that neither a long wait nor an abort can make it fence a cluster that has become the primary again. It
// checks the source again before it fences it, because the fence is also missing if the site has been emptied.
func fenceOldPrimary(*state) plan {
	return do(checkOldPrimary, readFences, readTarget).then(raiseIfMissing)
}

func raiseIfMissing(s *state) plan {
	switch listed := slices.Contains(s.alarms, s.own); {
	case s.err != nil:
		return end(s.err)
	case s.claim().GetToken() != s.seen.GetClaim().GetToken():
		return end(errDisplaced)
	case s.replaced():
		return end(errReplaced)
	case listed && s.fenced:
		return end(nil)
	case listed: // etcd before 3.6 can list an alarm that it no longer enforces, and enforces only a new one
		return do(liftOwn, checkOldPrimary, raiseFence).then(endWithError)
	}
	return do(checkOldPrimary, raiseFence).then(endWithError)
}

// replaced reports whether the target has a fence itself, so that it is no longer the primary.
func (s sites) replaced() bool { return slices.ContainsFunc(s.targetAlarms, fence.ofMigration) }
