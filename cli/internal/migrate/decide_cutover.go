package migrate

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// relayNotice is printed before and after a cutover with leases.
const relayNotice = "Move each client within its lease's TTL. A fenced Holdfast refuses keepalives, and those sent " +
	`to etcd reach the target only while "holdfast %s run" is running.` + "\n"

// bothWritable says how to stop one side. A forced promotion cannot be undone.
func (s sites) bothWritable() error {
	remedy := `undo the cutover with "holdfast migrate abort"`
	if s.forced() {
		remedy = `fence it with "holdfast standby promote"`
	}
	return errors.New("both sides accept writes, because the fence was lifted after the cutover or has no effect: " +
		"stop the source, or " + remedy)
}

// neitherWritable says how to make one side writable.
func (o *options) neitherWritable() string {
	command := "migrate cutover"
	if o.standby {
		command = "standby promote"
	}
	return `run "holdfast ` + command + `" to open the target, or "holdfast migrate abort" to lift the fence`
}

// cutoverState is what the steps of a cutover record.
type cutoverState struct {
	// revision is the source's final revision, and paused the time from its fence until the target was open.
	revision int64
	paused   time.Duration
	// fencePending is set if the request for the fence failed, and may still be applied. openSent is set once the
	// request that opens the target may have been sent.
	fencePending, openSent bool
}

// cutover is "migrate cutover".
func cutover(*state) plan { return do(readSource, readTarget, readFences).then(beginCutover) }

func beginCutover(s *state) plan {
	switch err, foreign := s.contactError(), foreignAlarm(s.alarms, fenceOf(s.target.GetState())); {
	case err != nil:
		return unchanged(err)
	case !s.started():
		return refuse(`the target has no record of a migration: start "holdfast migrate run" first`)
	case s.retired():
		return end(errRetired)
	case s.opened() && !s.fenced:
		return end(s.bothWritable())
	case s.opened():
		return succeed("The cutover has already finished at revision %d.\n",
			s.target.GetState().GetFinished().GetRevision())
	case foreign != nil:
		return end(foreign)
	}
	return do(checkHistory, checkV2, confirmCutover, claimToCutOver).then(stopWrites)
}

// stopWrites fences the source, after all the work that is possible while it accepts writes. An earlier cutover's
// fence would stop writes for the whole comparison.
func stopWrites(s *state) plan {
	switch {
	case s.err == nil:
		s.hold()
		return do(liftEarlier, compareKeys, raiseFence, copyLast, readFences, readSource).then(openIfFenced)
	case s.last == checkHistory:
		return end(s.explain(s.err))
	case s.last == checkV2:
		return unchanged(s.err)
	case s.last == claimToCutOver:
		return refuse(`%w; "holdfast migrate status" shows which side accepts writes`, s.err)
	}
	return end(s.err)
}

// openIfFenced opens the target if the cutover's fence has held, and every other alarm is a fence for the same import.
// Of two overlapping cutovers to different targets, at most one passes.
func openIfFenced(s *state) plan {
	switch foreign := foreignAlarm(s.alarms, s.own); {
	case s.err != nil:
		s.fencePending = s.last == raiseFence
		return rollBack(s, s.err)
	case foreign != nil:
		return rollBack(s, foreign)
	case !s.fenced || !slices.Contains(s.alarms, s.own):
		return rollBack(s, errors.New("the fence on the source was lifted or has no effect"))
	case s.source.GetRevision() != s.revision:
		return rollBack(s, fmt.Errorf("the source moved from revision %d to %d despite the fence",
			s.revision, s.source.GetRevision()))
	}
	return do(openTarget).then(finishCutover)
}

func finishCutover(s *state) plan {
	if s.err != nil {
		return rollBack(s, s.err)
	}
	return reportCutover(s)
}

// rollBack makes one side writable after a failure. A request that opens the target may still be in flight. Only a
// new claim, which invalidates it, proves that it will never be applied.
func rollBack(s *state, cause error) plan {
	s.cause = fmt.Errorf("the cutover failed: %w", s.explain(cause))
	if !s.openSent {
		return do(cleanUp, liftOwn).then(reportRollBack)
	}
	return do(cleanUp, claimToCancel).then(liftIfCancelled)
}

// liftIfCancelled lifts the fence if the new claim has found the target closed.
func liftIfCancelled(s *state) plan {
	switch {
	case errors.Is(s.err, errFinished):
		return reportCutover(s)
	case s.err != nil:
		return refuse("%w; %w; the source stays fenced, because the target may be open: once it responds, %s",
			s.cause, s.err, s.neitherWritable())
	}
	s.hold()
	return do(liftOwn).then(reportRollBack)
}

func reportRollBack(s *state) plan {
	switch {
	case s.err != nil:
		s.cause = fmt.Errorf("%w; %w; the target is closed and the source may be fenced: once it responds, %s",
			s.cause, s.err, s.neitherWritable())
	case len(s.alarms) > 0 || s.fencePending || errors.Is(s.cause, errDisplaced):
		s.cause = fmt.Errorf(`%w; "holdfast migrate status" shows which side accepts writes`, s.cause)
	default:
		s.cause = fmt.Errorf("%w; the source accepts writes and the target does not", s.cause)
	}
	if s.openSent {
		return end(s.cause)
	}
	return do(releaseClaim).then(endWithCause)
}

func reportCutover(s *state) plan {
	format := "The cutover finished at revision %d with %d keys and %d leases. Writes were paused for %v.\n" +
		"The target accepts writes and the source is fenced. Move the clients to the target, then stop the source.\n"
	if s.standby {
		format = "The standby is now the primary, at revision %d (keys: %d, leases: %d). Move the clients to it.\n" +
			"Nothing was lost, and writes were paused for %v. The old primary is fenced.\n"
	}
	p := succeed(format, s.revision, s.target.GetKeys(), s.target.GetLeases(), s.paused.Round(time.Millisecond))
	if s.target.GetLeases() > 0 {
		p.output += fmt.Sprintf(relayNotice, s.group())
	}
	return p
}
