package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

const (
	// pollInterval is the time between reads of the target's state while a cutover is in control of it. After
	// silentPollsMax reads that show no new request from the cutover, the cutover counts as dead.
	pollInterval   = 200 * time.Millisecond
	silentPollsMax = int(10 * heartbeatInterval / pollInterval)
	// maintenanceInterval is the time between checks for compactions and stale fences.
	maintenanceInterval = 2 * time.Second
	reportInterval      = 30 * time.Second
)

// run is "migrate run".
func (m *migrator) run(ctx context.Context) error {
	source, target, err := m.contact(ctx)
	if err == nil && target.GetState().GetFinished() == nil {
		err = m.checkV2(ctx, false)
	}
	if err == nil {
		err = m.runFrom(ctx, source, target)
	}
	switch {
	case ctx.Err() != nil:
		m.log.Info("stopped; run the same command to resume")
		return nil //nolint:nilerr // a signal is the normal way to stop the command
	case errors.Is(err, follow.ErrDiverged):
		return fmt.Errorf("%w; migrate into a new cluster", err)
	}
	return plain(err)
}

func (m *migrator) runFrom(ctx context.Context, source *pb.ResponseHeader, target *migrationv1.ImportResponse) (err error) {
	for displaced := false; err == nil; {
		switch state := target.GetState(); {
		case state.GetFinished() != nil:
			if err := m.checkNotRetired(ctx, target); err != nil {
				return err
			}
			if reopened, err := m.relayLeases(ctx); !reopened {
				return err
			}
		case state.GetClaim().GetPurpose() == migrationv1.Purpose_PURPOSE_FOLLOW && displaced:
			return errors.New(`another "holdfast migrate run" has taken over the target`)
		default:
			if err = m.claimAndCopy(ctx, source, target); !errors.Is(err, errDisplaced) {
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
func (m *migrator) claimAndCopy(ctx context.Context, source *pb.ResponseHeader, target *migrationv1.ImportResponse) (err error) {
	var snapshot *follow.Snapshot
	switch state := target.GetState(); {
	case state == nil:
		snapshot, err = m.prepare(ctx, source, target)
	case state.GetClaim().GetPurpose() == migrationv1.Purpose_PURPOSE_CUTOVER:
		err = m.awaitCutover(ctx, state)
	}
	if snapshot != nil {
		defer snapshot.File.Close() // unless the copier has done so
	}
	if err != nil {
		return err
	}
	seen := target.GetState()
	if seen == nil { // the first claim
		seen = &migrationv1.State{Claim: &migrationv1.Claim{SnapshotRevision: snapshot.Revision}}
	}
	claim, err := m.target.take(ctx, seen, migrationv1.Purpose_PURPOSE_FOLLOW, &migrationv1.Take{SourceClusterId: source.GetClusterId()})
	if err != nil {
		return err
	}
	c, own := m.newCopier(claim), claim.fence()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.run(ctx, snapshot) })
	group.Go(func() error { return c.maintain(ctx, own) })
	return group.Wait()
}

// prepare downloads the first snapshot, and checks what it can before the target is closed to writes.
// The caller removes the snapshot, also after an error.
func (m *migrator) prepare(ctx context.Context, source *pb.ResponseHeader, target *migrationv1.ImportResponse) (*follow.Snapshot, error) {
	if target.GetRevision() > 1 || target.GetLeases() > 0 {
		return nil, fmt.Errorf("the target is not empty (revision %d, %d keys, %d leases): migrate into a new cluster",
			target.GetRevision(), target.GetKeys(), target.GetLeases())
	}
	if err := m.checkDistinct(ctx, source); err != nil {
		return nil, err
	}
	snapshot, err := m.source.Download(ctx, m.progress)
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot download a snapshot of the source: %w", plain(err))
	case target.GetAuthEnabled() && !snapshot.Auth.Enabled():
		err = errors.New("auth is enabled on the target but not on the source, whose setting would replace it: enable it on the source, or disable it on the target")
	case snapshot.Auth.Enabled() && m.from.User == "" && m.to.User == "" && m.to.TLS.CertFile == "":
		err = errors.New("the target will require the source's logins: set --to-user or --to-cert to a user of the source that has the root role")
	}
	return snapshot, err
}

// checkDistinct refuses a source that is the target. Two clusters with the same peer URLs and token have
// the same ID, so an equal ID alone proves nothing.
func (m *migrator) checkDistinct(ctx context.Context, source *pb.ResponseHeader) error {
	read := &pb.RangeRequest{Key: []byte{0}, CountOnly: true}
	response, err := connect.Call(ctx, m.log, "read the target", pb.NewKVClient(m.target).Range, read)
	if err != nil || response.GetHeader().GetClusterId() != source.GetClusterId() {
		return err
	}
	if _, err := migrationv1.NewMigrationClient(m.source.Client).ImportStatus(ctx, &migrationv1.ImportStatusRequest{}); err == nil {
		return errors.New("--from and --to are the same cluster")
	}
	m.log.Warn("both sides have the same cluster ID, so clients such as Patroni may reject the target for its lower Raft term; " +
		"start the target with another --initial-cluster-token")
	return nil
}

// awaitCutover returns nil if the cutover that holds the claim has gone silent, and errDisplaced once it
// has ended.
func (m *migrator) awaitCutover(ctx context.Context, state *migrationv1.State) error {
	m.log.Info("a cutover is copying the changes; waiting for its result")
	for silent, sequence := 0, state.GetSequence(); silent < silentPollsMax; silent++ {
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return err
		}
		target, err := m.target.status(ctx)
		switch now := target.GetState(); {
		case err != nil:
			return err
		case now.GetFinished() != nil || now.GetClaim().GetGeneration() != state.GetClaim().GetGeneration():
			return errDisplaced
		case now.GetSequence() != sequence:
			silent, sequence = 0, now.GetSequence()
		}
	}
	m.log.Warn("the cutover has stopped responding; cancelling it")
	return nil
}

// maintain disarms the alarms that earlier cutovers left on the source, copies compactions and logs the
// progress until ctx ends.
func (c *copier) maintain(ctx context.Context, own fence) error {
	for reported := time.Now(); ; {
		if _, err := c.lift(ctx, func(f fence) bool { return f.before(own) }); err != nil {
			return err
		}
		if f := c.follower.Load(); f != nil {
			if err := c.copyCompaction(ctx); err != nil {
				return err
			}
			if target := c.writer.state(); time.Since(reported) >= reportInterval {
				reported = time.Now()
				c.log.Info("following the source", "revision", target.GetRevision(), "source_revision", f.SourceRevision(),
					"keys", target.GetKeys(), "leases", target.GetLeases())
			}
		}
		if err := clock.Pause(ctx, maintenanceInterval); err != nil {
			return err
		}
	}
}
