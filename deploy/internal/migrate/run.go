package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/timing"
)

const (
	// pollInterval is the time between reads of the target's state while another command is in control of it.
	pollInterval = 200 * time.Millisecond
	// A cutover, or another "standby run", counts as dead once it has sent the target nothing for this long.
	cutoverSilence = 10 * timing.T
	runSilence     = 5 * timing.T
	// maintenanceInterval is the time between checks for compactions and stale fences.
	maintenanceInterval = 2 * time.Second
	reportInterval      = 30 * time.Second
)

// run is "migrate run".
func (m *migrator) run(ctx context.Context) error {
	_, target, err := m.contact(ctx)
	if err == nil && target.GetState().GetFinished() == nil {
		err = m.checkV2(ctx, false)
	}
	if err == nil {
		err = m.runFrom(ctx, target)
	}
	return m.ended(ctx, err)
}

// ended returns the result of a "run" command that ended with err.
func (m *migrator) ended(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		m.log.Info("stopped; run the same command to resume")
		return nil //nolint:nilerr // a signal is the normal way to stop the command
	}
	return m.explain(err)
}

// explain adds the next step to an error which says that the two sides have different data.
func (m *migrator) explain(err error) error {
	switch {
	case !errors.Is(err, follow.ErrDiverged) && !errors.Is(err, errDiffers):
		return plain(err)
	case m.standby:
		return fmt.Errorf(`%w; the standby keeps its data, which may be the only good copy: `+
			`see "A restored or wiped primary" in docs/standby.md`, err)
	}
	return fmt.Errorf("%w; the target keeps its data: migrate into a new cluster", err)
}

func (m *migrator) runFrom(ctx context.Context, target *migrationv1.ImportResponse) (err error) {
	for displaced := false; err == nil; {
		switch state := target.GetState(); {
		case state.GetClaim().GetStandby():
			return errors.New(`the target is a standby: use "holdfast standby run"`)
		case state.GetFinished() != nil:
			if err := m.checkNotRetired(ctx, target); err != nil {
				return err
			}
			if reopened, err := (leaseRelay{m}).run(ctx); !reopened {
				return err
			}
		case state.GetClaim().GetPurpose() == migrationv1.Purpose_PURPOSE_FOLLOW && displaced:
			return errors.New(`another "holdfast migrate run" has taken over the target`)
		default:
			if err = m.claimAndCopy(ctx, target); !errors.Is(err, errDisplaced) {
				return err
			}
			displaced = true
		}
		target, err = m.target.status(ctx)
	}
	return err
}

// claimAndCopy takes control of the target and copies the source into it. It always returns an error, which
// is errDisplaced if the target's state must be read again.
func (m *migrator) claimAndCopy(ctx context.Context, target *migrationv1.ImportResponse) (err error) {
	var snapshot *follow.Snapshot
	seen := proto.CloneOf(target.GetState())
	if seen == nil {
		if snapshot, err = m.prepare(ctx, target); err != nil {
			return err
		}
		defer snapshot.File.Close() // unless the copier has done so
		seen = firstState(snapshot)
	} else if err := m.awaitTurn(ctx, seen); err != nil {
		return m.recordRefusal(ctx, seen, err)
	}
	seen.Claim.Standby = m.standby
	seen.Claim.SourceRefused = false
	claim, err := m.target.take(ctx, seen, migrationv1.Purpose_PURPOSE_FOLLOW, &migrationv1.Take{})
	if err != nil {
		return err
	}
	c, own, claimed := m.newCopier(claim), claim.fence(), claim.last.GetState()
	if m.standby && claimed.GetStepUnixMs() == 0 {
		return errOldStandby
	}
	c.beside = func(ctx context.Context, f *follow.Follower) error { return c.maintain(ctx, f, own) }
	if snapshot == nil { // an abandoned fence must not wait until the source is verified; maintain reports any error
		_ = m.onSource(ctx, func(ctx context.Context) error { return c.checkFences(ctx, own) })
	}
	err = c.run(ctx, snapshot)
	if m.standby && ctx.Err() != nil {
		m.target.release(ctx, claimed)
	}
	return m.recordRefusal(ctx, claimed, err)
}

// recordRefusal returns err. If that refuses the source's history, it first records the refusal on the target.
func (m *migrator) recordRefusal(ctx context.Context, seen *migrationv1.State, err error) error {
	if errors.Is(err, follow.ErrDiverged) && !seen.GetClaim().GetSourceRefused() {
		seen = proto.CloneOf(seen)
		seen.Claim.SourceRefused = true
		m.target.release(ctx, seen)
	}
	return err
}

// awaitTurn returns nil once this command may succeed the claim in seen, and errDisplaced if another has done so.
func (m *migrator) awaitTurn(ctx context.Context, seen *migrationv1.State) (err error) {
	switch purpose := seen.GetClaim().GetPurpose(); {
	case purpose == migrationv1.Purpose_PURPOSE_CUTOVER:
		m.log.Info("a cutover is copying the changes; waiting for its result")
		if err = m.awaitSilence(ctx, seen, cutoverSilence, nil); err == nil {
			m.log.Warn("the cutover has stopped responding; cancelling it")
		}
	case purpose == migrationv1.Purpose_PURPOSE_FOLLOW && m.standby:
		m.log.Info("another copy of this command may be running; taking over once it is silent")
		err = m.awaitSilence(ctx, seen, runSilence, nil)
	}
	if err != nil {
		return err
	}
	for {
		// The target is read after the wait for the source, during which it can be promoted.
		source, sourceErr := within(ctx, m, "source", m.source.Head)
		target, err := m.target.status(ctx)
		switch {
		case err != nil:
			return err
		case succeeded(seen, target.GetState()):
			return errDisplaced
		case errors.Is(sourceErr, errSilent):
			continue
		}
		if err := cmp.Or(sourceErr, checkSource(source, seen)); err != nil {
			return err
		}
		return m.checkBeforeClaim(ctx, target)
	}
}

// succeeded reports whether the claim in seen is no longer valid in the state now.
func succeeded(seen, now *migrationv1.State) bool {
	return now.GetFinished() != nil || now.GetClaim().GetToken() != seen.GetClaim().GetToken()
}

// awaitSilence returns nil once the claim in seen has sent nothing for the given time, or done, which may be nil,
// accepts the target's state. It returns errDisplaced once that claim has ended.
func (m *migrator) awaitSilence(ctx context.Context, seen *migrationv1.State, silence timing.Wait,
	done func(*migrationv1.State) bool,
) error {
	sequence := seen.GetSequence()
	// Only the pauses count, so that an outage of the target does not pass for silence.
	for silent := time.Duration(0); silent < m.target.wait(silence); silent += pollInterval {
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return err
		}
		target, err := m.target.status(ctx)
		switch now := target.GetState(); {
		case err != nil:
			return err
		case succeeded(seen, now):
			return errDisplaced
		case done != nil && done(now):
			return nil
		case now.GetSequence() != sequence:
			silent = 0
			sequence = now.GetSequence()
		}
	}
	return nil
}

// checkFences lifts the fences that earlier cutovers left on the source. The fence of another target means that the
// writes now go there, so a standby must not count as up to date.
func (c *copier) checkFences(ctx context.Context, own fence) error {
	began := time.Now()
	remaining, err := c.liftBefore(ctx, own)
	if err != nil {
		return err
	}
	replaced := slices.ContainsFunc(remaining, func(f fence) bool { return f.ofMigration() && !f.sameImport(own) })
	if !replaced {
		c.unreplaced = began
	}
	if c.writer.freeze(replaced, c.unreplaced) && replaced {
		c.log.Warn("the source is fenced, because another cluster has replaced it; empty the target and copy that one")
	}
	return nil
}

// maintain checks the source's fences, copies compactions and logs the progress until ctx ends.
func (c *copier) maintain(ctx context.Context, f *follow.Follower, own fence) error {
	for reported := time.Now(); ; {
		if err := c.checkFences(ctx, own); err != nil {
			return err
		}
		if err := c.copyCompaction(ctx); err != nil {
			return err
		}
		if target := c.writer.state(); time.Since(reported) >= reportInterval {
			reported = time.Now()
			c.log.Info("following the source", "revision", target.GetRevision(), "source_revision", f.SourceRevision(),
				"keys", target.GetKeys(), "leases", target.GetLeases())
			if c.standby {
				c.warnAboutQuota(ctx)
			}
		}
		if err := clock.Pause(ctx, maintenanceInterval); err != nil {
			return err
		}
	}
}
