package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// executor runs the steps that decide chooses, and holds what lasts from one to the next.
type executor struct {
	*migrator
	snapshot *follow.Snapshot
	claim    *claim
	// work is the context of the background work, and ends with its first error.
	work  context.Context //nolint:containedctx // it spans several steps
	stop  context.CancelCauseFunc
	tasks sync.WaitGroup
	// cutover is the copier of a cutover in progress, or nil. fencedAt is when it requested its fence.
	cutover  *copier
	fencedAt time.Time
	// returned wakes the lease relay of a guard.
	returned chan struct{}
	// named is set once the command has named the clusters that it changes.
	named bool
}

// execute runs the command to its end.
func (m *migrator) execute(ctx context.Context) error {
	x := &executor{migrator: m}
	defer x.cleanUp()
	s := decide(state{options: m.options, plan: do().then(m.first)})
	for ; s.last != exit; s = decide(s) {
		x.nameClusters(ctx, s)
		if x.cutover != nil && s.last != cleanUp {
			s.err = x.performInCutover(ctx, &s)
		} else {
			s.err = x.perform(ctx, &s)
		}
		s.interrupted = ctx.Err() != nil
	}
	fmt.Fprint(m.stderr, s.notice)
	_, err := io.WriteString(m.stdout, s.output)
	if x.named && !m.lasting() && s.result == nil {
		fmt.Fprintf(m.stderr, "Changed %s.\n", x.clusterNames())
	}
	switch {
	case !m.lasting():
		return errors.Join(err, s.result)
	case s.interrupted: // a signal is the normal way to stop the command
		m.log.Info("stopped; run the same command to resume")
		return nil
	}
	return m.explain(s.result)
}

// perform runs the step in s.last.
func (x *executor) perform(ctx context.Context, s *state) (err error) {
	if s.last == liftOwn || s.last == claimToCancel { // a signal must not leave both sides read-only
		ctx = context.WithoutCancel(ctx)
	}
	switch s.last {
	case readSource, probeSource, readFences, readTarget, probeTarget, awaitTarget:
		return x.observe(ctx, s.last, &s.sites)
	case claimToFollow, claimToCutOver, claimToCancel, claimToReopen, forceTarget:
		return x.takeClaim(ctx, s)
	case releaseClaim:
		x.target.release(ctx, s.seen)
	case recordRefusal:
		x.target.recordRefusal(ctx, s.seen)
	case openTarget:
		err = x.cutover.writer.finish(ctx, s.revision, func() { s.openSent = true })
		s.paused = time.Since(x.fencedAt)
	case fenceTarget:
		return x.raise(ctx, "target", s.own)
	case raiseFence:
		return x.raise(ctx, "source", s.own)
	case liftEarlier, liftOwn, liftAll:
		return x.askSource(ctx, func(ctx context.Context) (err error) {
			s.alarms, err = x.lift(ctx, s.lifts)
			return err
		})
	case copyChanges:
		return x.newCopier(x.claim).run(ctx, x.snapshot)
	case checkFlags:
		return x.checkFlags(ctx, s.target.GetState())
	case checkDirection:
		return x.checkDirection(ctx)
	case checkIdentity:
		return x.onSource(ctx, func(ctx context.Context) error { return x.checkIdentity(ctx, s.target) })
	case checkHistory:
		if x.lasting() {
			return x.checkBeforeClaim(ctx, s.target)
		}
		return x.onSource(ctx, func(ctx context.Context) error { return x.checkBeforeClaim(ctx, s.target) })
	case checkOldPrimary:
		return x.checkOldPrimary(ctx, s.seen)
	case checkOnlyExpiry:
		return x.checkOnlyExpiry(ctx)
	case checkRoom:
		return x.checkRoom(ctx)
	case checkV2:
		return x.checkV2(ctx, !x.lasting())
	case awaitLogin:
		x.awaitLogin(ctx)
	case awaitLoad:
		return x.awaitLoad(ctx, &s.sites)
	case awaitTurn:
		return x.awaitTurn(ctx, s.seen)
	case awaitPromotion:
		x.log.Info("another promotion has taken over; waiting for its result")
		_ = x.awaitSilence(ctx, s.seen, cutoverSilence, nil) // the next read shows the result
	case confirmCutover:
		if s.target.GetLeases() > 0 && !x.yes {
			fmt.Fprintf(x.stderr, relayNotice, x.group())
		}
		question := fmt.Sprintf("Stop all writes to cluster %x and open the target instead?", s.source.GetClusterId())
		return x.confirm(ctx, question, "the cutover stops all writes to the source")
	case warnOfForce:
		x.log.Warn("promoting by force", "reason", s.cause)
	case confirmForce:
		fmt.Fprint(x.stdout, describeCopy(s.target))
		return x.confirm(ctx, "Promote the standby without them?",
			"a forced promotion loses the writes that were not copied")
	case download:
		x.snapshot, err = x.prepare(ctx, s.target)
	case compareKeys:
		return x.cutover.compareKeys(ctx)
	case copyLast:
		s.revision, err = x.cutover.copyLast(ctx)
		s.target = x.cutover.writer.state()
	case returnLeases:
		return x.returnLeases(ctx)
	case relayLeases:
		return x.relayLeases(ctx)
	case startGuard:
		x.log.Info("the standby has been promoted; fencing the old primary whenever it answers")
		x.returned = make(chan struct{}, 1)
		x.start(ctx, func(ctx context.Context) error { return x.relayAfter(ctx, x.returned) })
	case reportFence:
		x.log.Info(`the old primary is fenced; "holdfast standby lost" lists any writes that only it has`)
		await.Notify(x.returned)
	case pauseGuard:
		_ = clock.Pause(x.work, heartbeatInterval) //nolint:contextcheck // derived from ctx
		return context.Cause(x.work)               //nolint:contextcheck // derived from ctx
	case printLost:
		return x.printLost(ctx, s.sites)
	case cleanUp:
		x.cleanUp()
	default:
		panic("migrate: no case for the step: " + s.last)
	}
	return err
}

// observe runs a step that reads a site.
func (x *executor) observe(ctx context.Context, read step, s *sites) (err error) {
	switch read {
	case readSource:
		return x.askSource(ctx, func(ctx context.Context) (err error) {
			s.source, err = x.source.Head(ctx)
			return err
		})
	case probeSource:
		s.source, err = x.probe(ctx)
		return err
	case readFences:
		return x.askSource(ctx, func(ctx context.Context) (err error) {
			s.fenced = false
			if s.alarms, err = x.fences(ctx); len(s.alarms) > 0 {
				s.fenced, err = x.source.RefusesWrites(ctx)
			}
			return err
		})
	case readTarget:
		s.target, err = x.within(ctx, "target", x.target.status)
	case probeTarget:
		s.target, err = x.withinLimit(ctx, min(x.timeout, x.target.wait(probeTimeout)), "target", x.target.status)
	default: // awaitTarget
		s.target, err = x.target.status(ctx)
	}
	s.targetAlarms = nil
	if s.opened() && (read == readTarget || !x.standby) {
		s.targetAlarms, err = x.targetFences(ctx)
	}
	if err != nil {
		s.target = nil
	}
	return err
}

// askSource is onSource, except that a cutover in progress has its own limits.
func (x *executor) askSource(ctx context.Context, call func(context.Context) error) error {
	if x.cutover != nil {
		return call(ctx)
	}
	return x.onSource(ctx, call)
}

// takeClaim runs a step that claims the target.
func (x *executor) takeClaim(ctx context.Context, s *state) (err error) {
	if s.last == claimToFollow {
		x.claim, err = x.target.takeToFollow(ctx, s.seen, x.snapshot, x.standby)
	} else {
		x.claim, err = x.within(ctx, "target", func(ctx context.Context) (*claim, error) {
			switch s.last {
			case claimToCutOver:
				return x.target.seize(ctx, migrationv1.Purpose_PURPOSE_CUTOVER, false)
			case forceTarget:
				ahead := max(s.source.GetRevision()-s.target.GetRevision(), 0)
				return x.target.force(ctx, s.target.GetState(), x.bump+ahead)
			default:
				return x.target.seize(ctx, migrationv1.Purpose_PURPOSE_UNSPECIFIED, s.last == claimToReopen)
			}
		})
	}
	if s.paused = time.Since(x.fencedAt); err != nil { // claimToCancel may have found the target open
		return err
	}
	if s.target = x.claim.last; s.last == claimToCutOver {
		x.cutover = x.newCopier(x.claim)
		x.start(ctx, func(ctx context.Context) error { return x.cutover.run(ctx, nil) })
	}
	return nil
}

// start runs work in the background until it fails or cleanUp is called.
func (x *executor) start(ctx context.Context, work func(context.Context) error) {
	x.work, x.stop = context.WithCancelCause(ctx)
	x.tasks.Go(func() { x.stop(work(x.work)) })
}

func (x *executor) cleanUp() {
	if x.stop != nil {
		x.stop(nil)
	}
	x.tasks.Wait()
	if x.snapshot != nil {
		x.snapshot.File.Close() // unless the copier has done so
	}
	x.cutover, x.snapshot = nil, nil
}

// confirm asks a question unless --yes is set. Without a terminal, its error states the consequence.
func (m *migrator) confirm(ctx context.Context, question, consequence string) error {
	if m.yes {
		return nil
	}
	return progress.Confirm(ctx, m.stderr, question,
		errors.New("the cutover was not confirmed; nothing was changed"),
		command.BadInput("%s: confirm it with --yes", consequence))
}
