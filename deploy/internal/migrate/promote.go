package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/internal/history"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/timing"
)

// probeTimeout is how long the primary has to answer before it counts as lost. It covers an election, or two
// endpoints that are silent.
const probeTimeout = 5 * timing.T

const (
	forceHint      = "to promote the standby without the primary, add --force"
	unfencedNotice = "The old primary is not fenced. If it is running, both sites accept writes and grant locks.\n" +
		`Keep "holdfast standby run" running, which fences it as soon as it answers. ` +
		`"holdfast standby lost" then lists the writes that only it has.`
)

// probe reads the source's revision. It returns errSilent, wrapped, after probeTimeout or if --from is empty.
func (m *migrator) probe(ctx context.Context) (*pb.ResponseHeader, error) {
	if m.source == nil {
		return nil, fmt.Errorf("the primary %w, because --from is empty", errSilent)
	}
	return withinLimit(ctx, m, min(m.timeout, m.source.Client.Wait(probeTimeout)), "source", m.source.Head)
}

// promote is "standby promote".
func (m *migrator) promote(ctx context.Context) error {
	target, err := m.loadedStandby(ctx)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	source, err := m.probe(ctx)
	if err == nil {
		err = cmp.Or(m.checkDirection(ctx), checkSource(source, target.GetState()))
	}
	switch state := target.GetState(); {
	case err != nil && !errors.Is(err, errSilent):
		return fmt.Errorf("%w; nothing was changed (--force without --from does not ask the primary)", err)
	case !state.GetClaim().GetStandby():
		return errors.New(`--to is not a standby: check that --from and --to are not swapped, ` +
			`and start "holdfast standby run"`)
	case state.GetFinished() != nil:
		return m.reportPromoted(ctx, target, err == nil)
	case err == nil:
		m.warnAboutQuota(ctx)
		if err = m.cutover(ctx); err == nil {
			return nil
		}
		if !errors.Is(err, follow.ErrDiverged) {
			return fmt.Errorf("%w (--force without --from promotes the standby without the primary)", err)
		}
		if now, unread := within(ctx, m, "target", m.target.status); unread == nil {
			err = m.recordRefusal(ctx, now.GetState(), err)
		}
	case m.source != nil:
		if followed := m.checkNotFollowing(ctx, target.GetNowUnixMs()); followed != nil {
			return fmt.Errorf("%w, %w", err, followed)
		}
	}
	if !m.force {
		fmt.Fprint(m.stderr, describeCopy(target))
		return fmt.Errorf("%w; %s", err, forceHint)
	}
	m.log.Warn("promoting by force", "reason", err)
	return m.promoteByForce(ctx, source)
}

// checkNotFollowing returns an error if "standby run" has reached the primary in the second half of the time since a
// probe began, by the standby's clock. The probe then failed for a reason of its own, such as a mistyped address.
func (m *migrator) checkNotFollowing(ctx context.Context, beganUnixMs int64) error {
	target, err := within(ctx, m, "target", m.target.status)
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
func (m *migrator) loadedStandby(ctx context.Context) (*migrationv1.ImportResponse, error) {
	loaded := func(state *migrationv1.State) bool {
		return !state.GetProgress().GetLoading() || state.GetFinished() != nil
	}
	target, err := within(ctx, m, "target", m.target.status)
	silent := time.Duration(target.GetNowUnixMs()-target.GetState().GetStepUnixMs()) * time.Millisecond
	if err != nil || loaded(target.GetState()) || silent >= m.target.wait(runSilence) && complete(target) {
		return target, err
	}
	m.log.Info(`waiting until "holdfast standby run" has loaded the snapshot that it downloaded`)
	if err := m.awaitSilence(ctx, target.GetState(), runSilence, loaded); err != nil && !errors.Is(err, errDisplaced) {
		return nil, err
	}
	return within(ctx, m, "target", m.target.status)
}

// describeCopy says how recent the standby's data is.
func describeCopy(target *migrationv1.ImportResponse) string {
	if !complete(target) {
		return "The standby has only a part of a snapshot of the primary.\n"
	}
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
func (m *migrator) promoteByForce(ctx context.Context, source *pb.ResponseHeader) error {
	for confirmed := false; ; confirmed = true {
		target, err := m.loadedStandby(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("%w; nothing was changed", err)
		case target.GetState().GetFinished() != nil:
			return m.reportPromoted(ctx, target, source != nil)
		case target.GetState() == nil || !complete(target):
			return errors.New(`the standby has only a part of a snapshot, so it cannot be promoted: ` +
				`let "holdfast standby run" finish the copy, or restore a backup; nothing was changed`)
		case !confirmed:
			fmt.Fprint(m.stdout, describeCopy(target))
			err := m.confirm(ctx, "Promote the standby without them?",
				"a forced promotion loses the writes that were not copied")
			if err != nil {
				return err
			}
			continue // the answer can take long
		}
		take := &migrationv1.Take{BumpRevision: m.bump + max(source.GetRevision()-target.GetRevision(), 0)}
		claim, err := within(ctx, m, "target", func(ctx context.Context) (*claim, error) {
			return m.target.take(ctx, target.GetState(), migrationv1.Purpose_PURPOSE_UNSPECIFIED, take)
		})
		if err == nil {
			return m.reportForced(ctx, claim, source != nil)
		}
		if !errors.Is(err, errDisplaced) {
			return fmt.Errorf("%w; the command is safe to repeat", err)
		}
	}
}

// reportForced prints the result of a forced promotion, after it has fenced a primary that answers.
func (m *migrator) reportForced(ctx context.Context, promoted *claim, answers bool) error {
	notice, target := unfencedNotice, promoted.last
	if answers && m.raise(ctx, promoted.fence()) == nil {
		notice = "The old primary is fenced."
	}
	_, err := fmt.Fprintf(m.stdout,
		"The standby is now the primary (keys: %d, leases: %d). Move the clients to it.\n"+
			"Its revision was raised from %d to %d, and each lease has its full TTL.\n%s\n",
		target.GetKeys(), target.GetLeases(), target.GetState().GetFinished().GetForcedAtRevision(),
		target.GetRevision(), notice)
	return err
}

// reportPromoted is the result of a promotion that finds the standby open. It fences an old primary that answers.
func (m *migrator) reportPromoted(ctx context.Context, target *migrationv1.ImportResponse, answers bool) error {
	if err := m.checkNotReplaced(ctx); err != nil {
		return err
	}
	notice := "The old primary does not answer. Unless it was fenced before, both sites may accept writes and grant locks."
	if answers {
		if _, err := m.fenceOldPrimary(ctx, target.GetState()); err != nil {
			return err
		}
		notice = "The old primary is fenced."
	}
	_, err := fmt.Fprintf(m.stdout, "The standby was already promoted at revision %d.\n%s\n",
		target.GetState().GetFinished().GetRevision(), notice)
	return err
}
