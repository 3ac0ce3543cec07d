package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// pollInterval is the time between reads of the target's state while another command is in control of it.
	pollInterval = 200 * time.Millisecond
	// A cutover, or another "standby run", counts as dead once it has sent the target nothing for this long.
	cutoverSilence = 10 * timing.T
	runSilence     = 5 * timing.T
	// probeTimeout is how long the primary has to answer before it counts as lost. It covers an election, or two
	// endpoints that are silent.
	probeTimeout = 5 * timing.T
)

// probe reads the source's revision. It returns errSilent, wrapped, after probeTimeout or if --from is empty.
func (m *migrator) probe(ctx context.Context) (*pb.ResponseHeader, error) {
	if m.source == nil {
		return nil, fmt.Errorf("the primary %w, because --from is empty", errSilent)
	}
	return m.withinLimit(ctx, min(m.timeout, m.source.Client.Wait(probeTimeout)), "source", m.source.Head)
}

// awaitLogin gives "standby run" a few seconds to copy a new password. The caller's next call reports any error.
func (m *migrator) awaitLogin(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(m.timeout, m.target.wait(runSilence)))
	defer cancel()
	for m.from.User != "" || m.to.User != "" {
		_, err := m.target.status(ctx)
		if !errors.Is(err, errLogin) || clock.Pause(ctx, heartbeatInterval) != nil {
			return
		}
	}
}

// awaitLoad waits while a command is loading a snapshot into the target. That snapshot is newer than the standby's
// data, and a promotion would discard it.
func (x *executor) awaitLoad(ctx context.Context, s *sites) error {
	loaded := func(state *migrationv1.State) bool {
		return !state.GetProgress().GetLoading() || state.GetFinished() != nil
	}
	state := s.target.GetState()
	silent := time.Duration(s.target.GetNowUnixMs()-state.GetStepUnixMs()) * time.Millisecond
	if loaded(state) || silent >= x.target.wait(runSilence) && complete(s.target) {
		return nil
	}
	x.log.Info(`waiting until "holdfast standby run" has loaded the snapshot that it downloaded`)
	if err := x.awaitSilence(ctx, state, runSilence, loaded); err != nil && !errors.Is(err, errDisplaced) {
		return err
	}
	return x.observe(ctx, readTarget, s)
}

// awaitTurn returns nil once a "run" command may succeed the claim in seen, and errDisplaced if another has done so.
func (m *migrator) awaitTurn(ctx context.Context, seen *migrationv1.State) error {
	if seen.GetClaim().GetPurpose() != migrationv1.Purpose_PURPOSE_CUTOVER {
		m.log.Info("another copy of this command may be running; taking over once it is silent")
		return m.awaitSilence(ctx, seen, runSilence, nil)
	}
	m.log.Info("a cutover is copying the changes; waiting for its result")
	err := m.awaitSilence(ctx, seen, cutoverSilence, nil)
	if err == nil {
		m.log.Warn("the cutover has stopped responding; cancelling it")
	}
	return err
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
