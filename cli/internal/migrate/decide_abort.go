package migrate

import (
	"errors"
	"fmt"
	"slices"
)

// errRetired explains why a retired target is of no further use.
var errRetired = errors.New("the target is fenced, and cannot follow the source again because leases have expired " +
	"on it since the cutover: stop it and migrate into a new cluster")

// abort is "migrate abort".
func abort(s *state) plan {
	switch {
	case !s.force:
		return do(readSource, readTarget).then(closeTarget)
	case s.hasTarget():
		return do(probeTarget).then(liftByForce)
	}
	return liftByForce(s)
}

// liftByForce lifts all fences, unless the target has just shown that it accepts writes.
func liftByForce(s *state) plan {
	switch {
	case s.interrupted:
		return refuse("the abort was interrupted; nothing was changed")
	case s.opened() && len(s.targetAlarms) == 0:
		return refuse("the target still accepts writes, so no fence was lifted: " +
			"stop it and run this command again, or omit --force")
	}
	return do(liftAll).then(reportAbort)
}

// liftTargetFence is the command that makes a retired target writable again.
const liftTargetFence = `"holdfast migrate abort --force" with the target's URLs in --from, and no --to`

// closeTarget cancels any cutover in progress, and undoes a finished one if the target allows that.
func closeTarget(s *state) plan {
	switch err := s.contactError(); {
	case err != nil:
		return keepFence(err)
	case s.forced():
		return keepFence(errors.New("a forced promotion cannot be undone"))
	case !s.opened():
		return do(claimToReopen).then(unfenceSource)
	}
	// The leases go back before the claim, because "migrate run" lifts the fence as soon as it sees that, and again
	// afterwards, to cover the keepalives that the target acknowledged meanwhile.
	return do(returnLeases, claimToReopen, returnLeases).then(reviewReopening)
}

// reviewReopening retires a target that has refused the claim.
func reviewReopening(s *state) plan {
	if s.cause = s.err; s.last == claimToReopen {
		return do(readTarget).then(retire)
	}
	return unfenceSource(s)
}

// retire fences a target that has refused the claim, provided that the source's leases ending is all that has changed
// on it. The source deletes the same keys once those leases expire there.
func retire(s *state) plan {
	s.own = fenceOf(s.target.GetState()) + 1 // the last claim is the cutover's
	switch {
	case !s.diverged():
		return keepFence(s.cause)
	case s.retired():
		return do(readFences).then(checkRetired)
	}
	return do(checkOnlyExpiry, fenceTarget, readFences).then(checkRetired) // a target that is in use must stay writable
}

// checkRetired looks for a write just before the target's fence, unless an earlier abort has passed this check.
func checkRetired(s *state) plan {
	switch {
	case s.last == checkOnlyExpiry:
		return keepFence(s.err)
	case s.err == nil && slices.ContainsFunc(s.alarms, s.own.sameImport):
		return do(checkOnlyExpiry).then(finishRetiring)
	}
	return finishRetiring(s)
}

func finishRetiring(s *state) plan {
	if s.err != nil {
		return keepFence(fmt.Errorf("%w; the target may now be fenced too: to continue with it, run %s",
			s.err, liftTargetFence))
	}
	return do(returnLeases).then(unfenceSource)
}

// unfenceSource lifts the fences of all cutovers to a target that is closed or retired.
func unfenceSource(s *state) plan {
	if s.err != nil {
		return keepFence(s.err)
	}
	if !s.diverged() {
		s.hold()
	}
	return do(liftEarlier).then(reportAbort)
}

func keepFence(err error) plan {
	return refuse("%w; no fence was lifted, because the target may accept writes: "+
		"to discard the target and all that was written to it, stop it and add --force", err)
}

func reportAbort(s *state) plan {
	switch foreign := foreignAlarm(s.alarms, s.own); {
	case s.err != nil:
		return refuse(`%w; it may still be fenced: run "holdfast migrate abort" again`, s.err)
	case foreign != nil:
		return end(foreign)
	case len(s.alarms) > 0:
		return refuse("another cutover has fenced the source since this command began")
	case s.force:
		return succeed("The source accepts writes. Make sure that the target stays stopped.\n")
	case s.diverged():
		return succeed("The source accepts writes; %v.\n", errRetired)
	}
	return succeed("The source accepts writes and the target does not. " +
		`"holdfast migrate run" continues the migration.` + "\n")
}
