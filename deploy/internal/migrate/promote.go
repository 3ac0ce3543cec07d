package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/internal/history"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/timing"
)

// probeTimeout is how long the primary has to answer before it counts as lost. It covers an election, or two
// endpoints that are silent.
const probeTimeout = 5 * timing.T

const (
	forceHint      = "to promote the standby and lose the writes that it has not copied, add --force"
	unfencedNotice = "The old primary is not fenced. If it is running, both sites accept writes and grant locks.\n" +
		`Keep "holdfast standby run" running, which fences it as soon as it answers. ` +
		`"holdfast standby lost" then lists the writes that only it has.`
)

var errIncomplete = errors.New(`the standby has only a part of a snapshot, so it cannot be promoted: ` +
	`let "holdfast standby run" finish the copy, or restore a backup; nothing was changed`)

// probe reads the source's revision. It returns errSilent, wrapped, after probeTimeout or if --from is empty.
func (s standbySite) probe(ctx context.Context) (*pb.ResponseHeader, error) {
	if s.source == nil {
		return nil, fmt.Errorf("the primary %w, because --from is empty", errSilent)
	}
	return withinLimit(ctx, s.migrator, min(s.timeout, s.source.Client.Wait(probeTimeout)), "source", s.source.Head)
}

// promote is "standby promote".
func (s standbySite) promote(ctx context.Context) error {
	s.awaitLogin(ctx)
	target, err := s.loadedStandby(ctx)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	source, err := s.probe(ctx)
	if err == nil {
		err = cmp.Or(s.checkDirection(ctx), checkSource(source, target.GetState()))
	}
	switch state := target.GetState(); {
	case ctx.Err() != nil:
		return errors.New("the promotion was interrupted; nothing was changed")
	case err != nil && !errors.Is(err, errSilent):
		return fmt.Errorf(`%w; nothing was changed: check --from and its login, `+
			`or see "A restored or wiped primary" in docs/standby.md`, err)
	case !state.GetClaim().GetStandby():
		return errors.New(`--to is not a standby: check that --from and --to are not swapped, ` +
			`and start "holdfast standby run"`)
	case state.GetFinished() != nil:
		return s.reportPromoted(ctx, target, err == nil)
	case err == nil:
		err = s.promoteAsPlanned(ctx)
		if !errors.Is(err, follow.ErrDiverged) {
			return err
		}
		if now, unread := within(ctx, s.migrator, "target", s.target.status); unread == nil {
			err = s.recordRefusal(ctx, now.GetState(), err)
		}
	case s.source != nil:
		if followed := s.checkNotFollowing(ctx, target.GetNowUnixMs()); followed != nil {
			return fmt.Errorf("%w, %w", err, followed)
		}
	}
	if !s.force {
		return s.adviseForce(ctx, err)
	}
	s.log.Warn("promoting by force", "reason", err)
	return s.promoteByForce(ctx, source)
}

// awaitLogin gives "standby run" a few seconds to copy a new password. The caller's next call reports any error.
func (s standbySite) awaitLogin(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(s.timeout, s.target.wait(runSilence)))
	defer cancel()
	for s.from.User != "" || s.to.User != "" {
		_, err := s.target.status(ctx)
		if !errors.Is(err, errLogin) || clock.Pause(ctx, heartbeatInterval) != nil {
			return
		}
	}
}

// promoteAsPlanned makes a cutover. After a failure it never advises --force, which only a new probe can justify.
func (s standbySite) promoteAsPlanned(ctx context.Context) error {
	s.warnAboutQuota(ctx)
	if err := s.checkRoom(ctx); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	failed := s.cutover(ctx)
	if failed == nil || ctx.Err() != nil || errors.Is(failed, follow.ErrDiverged) {
		return failed
	}
	target, err := within(ctx, s.migrator, "target", s.target.status)
	purpose := target.GetState().GetClaim().GetPurpose()
	if errors.Is(failed, errDisplaced) && purpose == migrationv1.Purpose_PURPOSE_CUTOVER {
		s.log.Info("another promotion has taken over; waiting for its result")
		_ = s.awaitSilence(ctx, target.GetState(), cutoverSilence, nil) // the next read shows the result
		target, err = within(ctx, s.migrator, "target", s.target.status)
	}
	switch {
	case err == nil && target.GetState().GetFinished() != nil:
		_, err := s.probe(ctx)
		return s.reportPromoted(ctx, target, err == nil)
	case errors.Is(failed, errSilent):
		return fmt.Errorf("%w; run this command again, which says what to do if a side stays down", failed)
	}
	return failed
}

// checkRoom refuses a standby that is over its quota, which applies again once it is promoted. It waits for the
// command's timeout, because a compaction may be freeing the space of a catch-up.
func (s standbySite) checkRoom(ctx context.Context) error {
	for began := time.Now(); ; {
		status, err := within(ctx, s.migrator, "target", func(ctx context.Context) (*pb.StatusResponse, error) {
			read := pb.NewMaintenanceClient(s.target).Status
			return connect.Call(ctx, s.log, "read the standby's quota", read, &pb.StatusRequest{})
		})
		if err != nil || status.GetDbSizeQuota() <= 0 || status.GetDbSizeInUse() < status.GetDbSizeQuota() {
			return err
		}
		if time.Since(began) >= s.timeout {
			return fmt.Errorf("the standby uses %d bytes and its quota is %d, so it would refuse writes: "+
				"restart it with a larger --quota-backend-bytes", status.GetDbSizeInUse(), status.GetDbSizeQuota())
		}
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// adviseForce says what a forced promotion would lose, unless another command has promoted the standby meanwhile.
func (s standbySite) adviseForce(ctx context.Context, cause error) error {
	target, err := within(ctx, s.migrator, "target", s.target.status)
	switch {
	case err != nil:
		return fmt.Errorf("%w; %w", cause, err)
	case target.GetState().GetFinished() != nil:
		return s.reportPromoted(ctx, target, !errors.Is(cause, errSilent))
	case !complete(target):
		return fmt.Errorf("%w; %w", cause, errIncomplete)
	}
	fmt.Fprint(s.stderr, describeCopy(target))
	return fmt.Errorf("%w; %s", cause, forceHint)
}

// checkNotFollowing returns an error if "standby run" has reached the primary in the second half of the time since a
// probe began, by the standby's clock. The probe then failed for a reason of its own, such as a mistyped address.
func (s standbySite) checkNotFollowing(ctx context.Context, beganUnixMs int64) error {
	target, err := within(ctx, s.migrator, "target", s.target.status)
	if err != nil {
		return fmt.Errorf("and %w", err)
	}
	if target.GetState().GetProgress().GetCurrentUnixMs() > (beganUnixMs+target.GetNowUnixMs())/2 {
		return errors.New(`but "holdfast standby run" still reaches it: check --from and its TLS flags; nothing was changed`)
	}
	return nil
}

// loadedStandby returns the target's state once no command is loading a snapshot into it. That snapshot is newer than
// the standby's data, and a promotion would discard it.
func (s standbySite) loadedStandby(ctx context.Context) (*migrationv1.ImportResponse, error) {
	loaded := func(state *migrationv1.State) bool {
		return !state.GetProgress().GetLoading() || state.GetFinished() != nil
	}
	target, err := within(ctx, s.migrator, "target", s.target.status)
	silent := time.Duration(target.GetNowUnixMs()-target.GetState().GetStepUnixMs()) * time.Millisecond
	if err != nil || loaded(target.GetState()) || silent >= s.target.wait(runSilence) && complete(target) {
		return target, err
	}
	s.log.Info(`waiting until "holdfast standby run" has loaded the snapshot that it downloaded`)
	if err := s.awaitSilence(ctx, target.GetState(), runSilence, loaded); err != nil && !errors.Is(err, errDisplaced) {
		return nil, err
	}
	return within(ctx, s.migrator, "target", s.target.status)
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

// promoteByForce opens the standby without the primary's last changes. source is nil unless a primary with another
// history answers.
func (s standbySite) promoteByForce(ctx context.Context, source *pb.ResponseHeader) error {
	for confirmed := false; ; confirmed = true {
		target, err := s.loadedStandby(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("%w; nothing was changed", err)
		case target.GetState().GetFinished() != nil:
			return s.reportPromoted(ctx, target, source != nil)
		case target.GetState() == nil || !complete(target):
			return errIncomplete
		case !confirmed:
			fmt.Fprint(s.stdout, describeCopy(target))
			err := s.confirm(ctx, "Promote the standby without them?",
				"a forced promotion loses the writes that were not copied")
			if err != nil {
				return err
			}
			continue // the answer can take long
		}
		take := &migrationv1.Take{BumpRevision: s.bump + max(source.GetRevision()-target.GetRevision(), 0)}
		claim, err := within(ctx, s.migrator, "target", func(ctx context.Context) (*claim, error) {
			// The alarm would refuse the promotion, whose compaction frees space. A write that does not fit raises it again.
			if err := s.target.disarmNoSpace(ctx); err != nil {
				return nil, err
			}
			return s.target.take(ctx, target.GetState(), migrationv1.Purpose_PURPOSE_UNSPECIFIED, take)
		})
		if err == nil {
			return s.reportForced(ctx, claim, source != nil)
		}
		if !errors.Is(err, errDisplaced) {
			return fmt.Errorf("%w; the command is safe to repeat", err)
		}
	}
}

// reportForced prints the result of a forced promotion, after it has fenced a primary that answers.
func (s standbySite) reportForced(ctx context.Context, promoted *claim, answers bool) error {
	notice, target := unfencedNotice, promoted.last
	if answers && s.raise(ctx, promoted.fence()) == nil {
		notice = "The old primary is fenced."
	}
	_, err := fmt.Fprintf(s.stdout,
		"The standby is now the primary (keys: %d, leases: %d). Move the clients to it.\n"+
			"Its revision was raised from %d to %d, and each lease has its full TTL.\n%s\n",
		target.GetKeys(), target.GetLeases(), target.GetState().GetFinished().GetForcedAtRevision(),
		target.GetRevision(), notice)
	return err
}

// reportPromoted is the result of a promotion that finds the standby open. It fences an old primary that answers.
func (s standbySite) reportPromoted(ctx context.Context, target *migrationv1.ImportResponse, answers bool) error {
	if err := s.checkNotReplaced(ctx); err != nil {
		return err
	}
	notice := "The old primary does not answer. Unless it was fenced before, both sites may accept writes and grant locks."
	if answers {
		if _, err := s.fenceOldPrimary(ctx, target.GetState()); err != nil {
			return err
		}
		notice = "The old primary is fenced."
	}
	_, err := fmt.Fprintf(s.stdout, "The standby was already promoted at revision %d.\n%s\n",
		target.GetState().GetFinished().GetRevision(), notice)
	return err
}
