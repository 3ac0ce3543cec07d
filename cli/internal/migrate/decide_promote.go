package migrate

import (
	"errors"
	"fmt"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

var errIncomplete = errors.New(`the standby has only a part of a snapshot, so it cannot be promoted: ` +
	`let "holdfast standby run" finish the copy, or restore a backup; nothing was changed`)

// promote is "standby promote".
func promote(*state) plan { return do(awaitLogin, readTarget, awaitLoad).then(probePrimary) }

func probePrimary(s *state) plan {
	if s.err != nil {
		return unchanged(s.err)
	}
	return do(probeSource, checkDirection).then(choosePromotion)
}

func choosePromotion(s *state) plan {
	switch s.cause = s.contactError(); {
	case s.interrupted:
		return refuse("the promotion was interrupted; nothing was changed")
	case s.cause != nil && !errors.Is(s.cause, errSilent):
		return refuse(`%w; nothing was changed: check --from and its login, `+
			`or see "A restored or wiped primary" in docs/standby.md`, s.cause)
	case !s.claim().GetStandby():
		return refuse(`--to is not a standby: check that --from and --to are not swapped, ` +
			`and start "holdfast standby run"`)
	case s.opened():
		return reportPromoted(s, s.cause == nil)
	case s.cause == nil:
		return do(checkRoom).then(promoteAsPlanned)
	case !s.hasSource():
		return withoutPrimary(s)
	}
	s.probedUnixMs = s.target.GetNowUnixMs()
	return do(readTarget).then(checkSilence)
}

// promoteAsPlanned makes a cutover.
func promoteAsPlanned(s *state) plan {
	if s.err != nil {
		return unchanged(s.err)
	}
	return s.call(cutover, finishPromotion)
}

func finishPromotion(s *state) plan {
	if s.cause = s.err; s.err == nil || s.interrupted {
		return s.plan
	}
	return do(readTarget).then(reviewCutover)
}

// reviewCutover follows a failed cutover. It never advises --force for silence, which only a new probe can justify.
func reviewCutover(s *state) plan {
	s.hold()
	overtaken := errors.Is(s.cause, errDisplaced) && s.claim().GetPurpose() == migrationv1.Purpose_PURPOSE_CUTOVER
	switch {
	case errors.Is(s.cause, follow.ErrDiverged):
		return do(recordRefusal, readTarget).then(withoutPrimary)
	case s.opened():
		return do(probeSource).then(reportAfterProbe)
	case overtaken && !s.displaced:
		s.displaced = true
		return do(awaitPromotion, readTarget).then(reviewCutover)
	case errors.Is(s.cause, errSilent):
		return refuse("%w; run this command again, which says what to do if a side stays down", s.cause)
	}
	return end(s.cause)
}

func reportAfterProbe(s *state) plan { return reportPromoted(s, s.err == nil) }

// checkSilence refuses if "standby run" has reached the primary in the second half of the time since the probe began,
// by the standby's clock. The probe then failed for a reason of its own, such as a mistyped address.
func checkSilence(s *state) plan {
	switch {
	case s.err != nil:
		return refuse("%w, and %w", s.cause, s.err)
	case s.target.GetState().GetProgress().GetCurrentUnixMs() > (s.probedUnixMs+s.target.GetNowUnixMs())/2:
		return refuse(`%w, but "holdfast standby run" still reaches it: check --from and its TLS flags; `+
			"nothing was changed", s.cause)
	}
	return withoutPrimary(s)
}

// withoutPrimary decides for a primary that is silent or has another history.
func withoutPrimary(s *state) plan {
	switch {
	case s.force:
		return do(warnOfForce, readTarget, awaitLoad).then(promoteByForce)
	case s.err != nil:
		return refuse("%w; %w", s.cause, s.err)
	case s.opened():
		return reportPromoted(s, !errors.Is(s.cause, errSilent))
	case !complete(s.target):
		return refuse("%w; %w", s.cause, errIncomplete)
	}
	p := refuse("%w; to promote the standby and lose the writes that it has not copied, add --force", s.cause)
	p.notice = describeCopy(s.target)
	return p
}

// promoteByForce opens the standby without the primary's last changes, and fences a primary that answers.
func promoteByForce(s *state) plan {
	switch {
	case s.last == forceTarget && errors.Is(s.err, errDisplaced):
		return do(readTarget, awaitLoad).then(promoteByForce)
	case s.last == forceTarget && s.err != nil:
		return refuse("%w; the command is safe to repeat", s.err)
	case s.last == forceTarget && s.source != nil:
		s.hold()
		return do(raiseFence).then(reportForced)
	case s.last == forceTarget && s.hasSource() && s.claim().GetSourceRefused():
		// "standby run" has met the primary, perhaps since the probe, and has exited.
		s.hold()
		return do(checkOldPrimary, raiseFence).then(reportForced)
	case s.last == forceTarget:
		return reportForced(s)
	case s.last == confirmForce:
		return end(s.err)
	case s.err != nil:
		return unchanged(s.err)
	case s.opened():
		return reportPromoted(s, s.source != nil)
	case !s.started() || !complete(s.target):
		return end(errIncomplete)
	case !s.confirmed:
		s.confirmed = true
		return do(confirmForce, readTarget, awaitLoad).then(promoteByForce) // the answer can take long
	}
	return do(forceTarget).then(promoteByForce)
}

func reportForced(s *state) plan {
	notice := "The old primary is not fenced. If it is running, both sites accept writes and grant locks.\n" +
		`Keep "holdfast standby run" running, which fences it as soon as it answers. ` +
		`"holdfast standby lost" then lists the writes that only it has.`
	if s.last == raiseFence && s.err == nil {
		notice = "The old primary is fenced."
	}
	return succeed("The standby is now the primary (keys: %d, leases: %d). Move the clients to it.\n"+
		"Its revision was raised from %d to %d, and each lease has its full TTL.\n%s\n",
		s.target.GetKeys(), s.target.GetLeases(), s.target.GetState().GetFinished().GetForcedAtRevision(),
		s.target.GetRevision(), notice)
}

const alreadyPromoted = "The standby was already promoted at revision %d.\nThe old primary %s.\n"

// reportPromoted ends a promotion that finds the standby open. It fences an old primary that answers.
func reportPromoted(s *state, answers bool) plan {
	switch s.hold(); {
	case s.replaced():
		return end(errReplaced)
	case !answers:
		return succeed(alreadyPromoted, s.seen.GetFinished().GetRevision(),
			"does not answer. Unless it was fenced before, both sites may accept writes and grant locks")
	}
	return s.call(fenceOldPrimary, reportFenced)
}

func reportFenced(s *state) plan {
	if s.err != nil {
		return end(s.err)
	}
	return succeed(alreadyPromoted, s.seen.GetFinished().GetRevision(), "is fenced")
}

// listLost is "standby lost".
func listLost(*state) plan { return do(readSource, readTarget, readFences).then(listIfPromoted) }

func listIfPromoted(s *state) plan {
	switch err := s.contactError(); {
	case err != nil:
		return end(err)
	case !s.opened():
		return refuse("--to has not been promoted: use the --from and --to of the promotion")
	}
	return do(printLost).then(endWithError)
}

// describeCopy says how recent the standby's data is.
func describeCopy(target *migrationv1.ImportResponse) string {
	progress := target.GetState().GetProgress()
	text := fmt.Sprintf("The last copied change is revision %d", target.GetRevision())
	if changed := progress.GetChangedUnixMs(); changed != 0 {
		text += ", made no later than " + history.FormatTime(time.UnixMilli(changed))
	}
	if current := progress.GetCurrentUnixMs(); current != 0 {
		lag := time.Duration(target.GetNowUnixMs()-current) * time.Millisecond
		text += fmt.Sprintf(".\nThe standby has every write from before %s (%.1f s ago), and may lack later ones",
			history.FormatTime(time.UnixMilli(current)), lag.Seconds())
	}
	return text + ".\n"
}
