package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/deploy/internal/progress"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// The source is fenced (made read-only) after a round of comparisons with at most settledKeys changed keys,
// or after roundsMax rounds. Each round compares only the keys that changed during the previous one.
const (
	settledKeys = 100
	roundsMax   = 5
)

// sourceWritable ends the error of a cutover that has left both sides as they were.
const sourceWritable = "the source accepts writes and the target does not"

// neitherWritable says how to make one side writable.
func (m *migrator) neitherWritable() string {
	command := "migrate cutover"
	if m.standby {
		command = "standby promote"
	}
	return `run "holdfast ` + command + `" to open the target, or "holdfast migrate abort" to lift the fence`
}

// relayNotice is printed before and after a cutover with leases.
const relayNotice = "Move each client within its lease's TTL. A fenced Holdfast refuses keepalives, and those sent " +
	`to etcd reach the target only while "holdfast %s run" is running.` + "\n"

// cutover is "migrate cutover".
func (m *migrator) cutover(ctx context.Context) error {
	source, target, err := m.contact(ctx)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	fences, err := within(ctx, m, "source", m.fences)
	switch state := target.GetState(); {
	case err != nil:
		return fmt.Errorf("%w; nothing was changed", err)
	case state == nil:
		return errors.New(`the target has no record of a migration: start "holdfast migrate run" first`)
	case state.GetFinished() != nil:
		return m.reportFinished(ctx, target)
	}
	if err := foreignAlarm(fences, target.GetState()); err != nil {
		return err
	}
	if err := m.onSource(ctx, func(ctx context.Context) error { return m.checkBeforeClaim(ctx, target) }); err != nil {
		return m.explain(err)
	}
	if err := m.checkV2(ctx, true); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if target.GetLeases() > 0 && !m.yes {
		fmt.Fprintf(m.stderr, relayNotice, m.group())
	}
	question := fmt.Sprintf("Stop all writes to cluster %x and open the target instead?", source.GetClusterId())
	if err := m.confirm(ctx, question, "the cutover stops all writes to the source"); err != nil {
		return err
	}
	claim, err := within(ctx, m, "target", func(ctx context.Context) (*claim, error) {
		return m.target.seize(ctx, migrationv1.Purpose_PURPOSE_CUTOVER, false)
	})
	if err != nil {
		return fmt.Errorf(`%w; "holdfast migrate status" shows which side accepts writes`, err)
	}
	a := &attempt{copier: m.newCopier(claim), fence: claim.fence(), claimed: claim.last.GetState()}
	if err := a.run(ctx); err != nil {
		if err := a.recover(context.WithoutCancel(ctx), err); err != nil {
			return err
		}
	}
	return a.report()
}

// report prints the result of a cutover that has opened the target.
func (a *attempt) report() error {
	format := "The cutover finished at revision %d with %d keys and %d leases. Writes were paused for %v.\n" +
		"The target accepts writes and the source is fenced. Move the clients to the target, then stop the source.\n"
	if a.standby {
		format = "The standby is now the primary, at revision %d (keys: %d, leases: %d). Move the clients to it.\n" +
			"Nothing was lost, and writes were paused for %v. The old primary is fenced.\n"
	}
	_, err := fmt.Fprintf(a.stdout, format,
		a.revision, a.writer.state().GetKeys(), a.writer.state().GetLeases(), a.opened.Sub(a.fenced).Round(time.Millisecond))
	if err == nil && a.writer.state().GetLeases() > 0 {
		_, err = fmt.Fprintf(a.stdout, relayNotice, a.group())
	}
	return err
}

// reportFinished is the result of a cutover that finds the target open.
func (m *migrator) reportFinished(ctx context.Context, target *migrationv1.ImportResponse) error {
	if err := m.checkNotRetired(ctx, target); err != nil {
		return err
	}
	switch fenced, err := within(ctx, m, "source", m.sourceFenced); {
	case err != nil:
		return fmt.Errorf("%w; nothing was changed", err)
	case !fenced:
		return errors.New(bothWritable)
	}
	_, err := fmt.Fprintf(m.stdout, "The cutover has already finished at revision %d.\n", target.GetState().GetFinished().GetRevision())
	return err
}

// confirm asks a question unless --yes is set. Without a terminal, its error states the consequence.
func (m *migrator) confirm(ctx context.Context, question, consequence string) error {
	if m.yes {
		return nil
	}
	switch confirmed, err := progress.Confirm(ctx, m.stderr, question); {
	case err != nil:
		return badInput("%s: confirm it with --yes", consequence)
	case !confirmed:
		return errors.New("the cutover was not confirmed; nothing was changed")
	}
	return nil
}

// attempt is one try at a cutover. It holds its own claim (the exclusive right to change the target).
type attempt struct {
	*copier
	fence   fence
	claimed *migrationv1.State
	// revision is the source's final revision, read after its writes were stopped.
	revision int64
	// fenced is when the fence was requested. opened is when the target was known to be open.
	fenced, opened time.Time
	// fencePending is set if the request for the fence failed, and may still be applied.
	fencePending bool
	// finishSent is set once the step that opens the target may have been sent.
	finishSent bool
}

// run prepares and performs the cutover while the copier runs in the background.
func (a *attempt) run(ctx context.Context) error {
	copying, stop := context.WithCancelCause(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		stop(a.copier.run(copying, nil))
	}()
	defer func() { stop(nil); <-stopped }()
	preparing, prepared := context.WithCancel(copying)
	var monitor sync.WaitGroup
	if a.standby {
		monitor.Go(func() {
			if err := a.awaitOutage(preparing); preparing.Err() == nil {
				stop(err)
			}
		})
	}
	err := a.prepare(copying)
	prepared()
	monitor.Wait()
	if err == nil {
		// The timeout also ends the copier, because switchOver may be waiting behind its blocked send.
		timeout := time.AfterFunc(a.fenceTimeout, func() { stop(fmt.Errorf("it did not finish within --fence-timeout=%v", a.fenceTimeout)) })
		defer timeout.Stop()
		err = a.switchOver(copying)
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errors.New("it was interrupted")
	case copying.Err() != nil:
		return context.Cause(copying)
	}
	return err
}

// awaitOutage returns an error once a side has not answered for the command's timeout, or ctx has ended. Copying
// alone would wait for ever, while the operator needs to learn that the promotion takes --force.
func (a *attempt) awaitOutage(ctx context.Context) error {
	for {
		_, err := within(ctx, a.migrator, "source", a.source.Head)
		if err == nil || a.writer.state().GetState().GetProgress().GetLoading() { // loading does not need the source
			_, err = within(ctx, a.migrator, "target", a.target.status)
		}
		if err := cmp.Or(err, clock.Pause(ctx, heartbeatInterval)); err != nil {
			return err
		}
	}
}

// prepare does all the work that is possible while the source accepts writes.
func (a *attempt) prepare(ctx context.Context) error {
	// An earlier cutover's fence would stop writes for the whole comparison.
	if _, err := a.liftBefore(ctx, a.fence); err != nil {
		return err
	}
	if err := a.compareAll(ctx); err != nil {
		return err
	}
	if err := a.checkV2(ctx, true); err != nil { // again, because the confirmation and the comparison can take long
		return err
	}
	if err := a.copyCompaction(ctx); err != nil {
		return err
	}
	for round := 1; ; round++ {
		_, compared, err := a.compareChanged(ctx)
		if err != nil || compared <= settledKeys {
			return err
		}
		if round == roundsMax {
			a.log.Warn("keys change about as fast as they are copied and compared, which lengthens the write pause of the cutover", "changed_keys", compared)
			return nil
		}
	}
}

// switchOver is the part during which neither side accepts writes.
func (a *attempt) switchOver(ctx context.Context) (err error) {
	a.log.Info("fencing the source", "alarm_member_id", fmt.Sprintf("%x", uint64(a.fence)))
	a.fenced = time.Now()
	if err := a.raise(ctx, a.fence); err != nil {
		a.fencePending = true
		return err
	}
	if a.revision, _, err = a.compareChanged(ctx); err != nil {
		return err
	}
	// Polling misses a lease that was granted again with another TTL, so all are read once more.
	leases, err := a.source.Leases(ctx)
	if err != nil {
		return err
	}
	a.writer.replaceLeases(leases)
	if err := a.writer.flush(ctx); err != nil {
		return err
	}
	if err := a.checkFence(ctx, a.fence, a.claimed); err != nil {
		return err
	}
	source, err := a.source.Head(ctx)
	if err != nil {
		return err
	}
	if source.GetRevision() != a.revision {
		return fmt.Errorf("the source moved from revision %d to %d despite the fence", a.revision, source.GetRevision())
	}
	err = a.writer.finish(ctx, a.revision, func() { a.finishSent = true })
	a.opened = time.Now()
	return err
}

// recover makes one side writable after a failure. It returns nil if the target turns out to be open,
// and otherwise an error that gives the cause and the state of both sides.
func (a *attempt) recover(ctx context.Context, cause error) error {
	failed := fmt.Errorf("the cutover failed: %w", a.explain(cause))
	upTo := a.fence
	if a.finishSent {
		// The request that opens the target may still be in flight. Only a new claim, which invalidates it,
		// proves that it will never be applied.
		claim, err := within(ctx, a.migrator, "target", func(ctx context.Context) (*claim, error) {
			return a.target.seize(ctx, migrationv1.Purpose_PURPOSE_UNSPECIFIED, false)
		})
		if a.opened = time.Now(); errors.Is(err, errFinished) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w; %w; the source stays fenced, because the target may be open: once it responds, %s",
				failed, err, a.neitherWritable())
		}
		upTo = claim.fence()
	} else {
		defer a.target.release(ctx, a.claimed)
	}
	remaining, err := within(ctx, a.migrator, "source", func(ctx context.Context) ([]fence, error) {
		return a.lift(ctx, func(f fence) bool { return f == upTo || f.before(upTo) })
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w; %w; the target is closed and the source may be fenced: once it responds, %s", failed,
			err, a.neitherWritable())
	case len(remaining) > 0 || a.fencePending || errors.Is(cause, errDisplaced):
		return fmt.Errorf(`%w; "holdfast migrate status" shows which side accepts writes`, failed)
	}
	return fmt.Errorf("%w; %s", failed, sourceWritable)
}
