package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/migrate/v2keys"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// prepare downloads the first snapshot, and checks what it can before the target is closed to writes.
// Unless it fails, the caller closes the snapshot's file.
func (m *migrator) prepare(ctx context.Context, target *migrationv1.ImportResponse) (*follow.Snapshot, error) {
	if err := m.checkDirection(ctx); err != nil {
		return nil, err
	}
	if target.GetRevision() > 1 || target.GetLeases() > 0 {
		return nil, fmt.Errorf("the target is not empty (revision %d, %d keys, %d leases): "+
			"check that --from and --to are not swapped, and copy into a new cluster",
			target.GetRevision(), target.GetKeys(), target.GetLeases())
	}
	if m.standby {
		if err := m.checkPrimary(ctx); err != nil {
			return nil, err
		}
	}
	snapshot, err := m.source.Download(ctx, m.progress)
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot download a snapshot of the source: %w", plain(err))
	case target.GetAuthEnabled() && !snapshot.Auth.Enabled():
		err = errors.New("auth is enabled on the target but not on the source, whose setting would replace it: " +
			"enable it on the source, or disable it on the target")
	case snapshot.Auth.Enabled() && m.from.User == "" && m.to.User == "" && m.to.TLS.CertFile == "":
		err = errors.New("the target will require the source's logins: " +
			"set --to-user or --to-cert to a user of the source that has the root role")
	default:
		return snapshot, nil
	}
	return nil, errors.Join(err, snapshot.File.Close())
}

// checkFlags returns an error if the source answers, and is not the cluster that the import in state copies.
func (m *migrator) checkFlags(ctx context.Context, state *migrationv1.State) error {
	if state == nil {
		return nil
	}
	source, err := m.probe(ctx)
	if err == nil {
		err = m.checkDirection(ctx)
	}
	if errors.Is(err, errSilent) {
		return nil
	}
	m.warnAboutQuota(ctx)
	return cmp.Or(err, checkSource(source, state))
}

// checkDirection refuses a source that is the target, or that is a standby itself.
func (m *migrator) checkDirection(ctx context.Context) error {
	source, err := m.within(ctx, "source", m.source.Head)
	if err != nil {
		return err
	}
	imported, err := m.within(ctx, "source", m.source.ImportStatus)
	if err != nil {
		return err
	}
	target, err := m.within(ctx, "target", m.target.asSource().Head)
	if err != nil {
		return err
	}
	if source.GetClusterId() == target.GetClusterId() {
		if err := m.checkDistinct(ctx, imported != nil); err != nil {
			return err
		}
	}
	if state := imported.GetState(); m.standby && state != nil && state.GetFinished() == nil {
		return errors.New("--from is itself a standby or the target of a migration: " +
			"check that --from and --to are not swapped")
	}
	return nil
}

// checkDistinct decides whether two sides with one cluster ID are one cluster. Equal peer URLs and tokens give two
// clusters the same ID, but not the same generation.
func (m *migrator) checkDistinct(ctx context.Context, sourceIsHoldfast bool) error {
	source, err := m.within(ctx, "source", m.source.Generation)
	if err != nil {
		return err
	}
	target, err := m.within(ctx, "target", m.target.asSource().Generation)
	if err != nil {
		return err
	}
	if sourceIsHoldfast && (source == nil || target == nil || *source == *target) {
		return errors.New("--from and --to are the same cluster")
	}
	m.log.Warn("both sides have the same cluster ID, so clients such as Patroni may reject the target for its lower " +
		"Raft term; start the target with another --initial-cluster-token")
	return nil
}

// checkOldPrimary returns an error unless the source is the cluster that the promoted standby followed, which may have
// been restored. A site that was emptied to become the next standby can have the same address and cluster ID.
func (m *migrator) checkOldPrimary(ctx context.Context, state *migrationv1.State) error {
	source, err := m.within(ctx, "source", m.source.Head)
	if err := cmp.Or(err, checkSource(source, state)); err != nil {
		return err
	}
	err = m.onSource(ctx, func(ctx context.Context) error { return m.checkGeneration(ctx, state) })
	if !errors.Is(err, follow.ErrDiverged) {
		return err
	}
	imported, err := m.within(ctx, "source", m.source.ImportStatus)
	switch {
	case importedSince(imported.GetState(), state):
		return errors.New("--to has been promoted, and --from was emptied and has become a standby or a primary " +
			"since: nothing was changed")
	case source.GetRevision() == 1 && imported.GetState() == nil:
		return errEmptied
	}
	return err
}

// importedSince reports whether the old primary's own import is later than the promoted standby's. A primary that was
// once a standby keeps the record of that, but its import finished before the first snapshot of it was copied.
func importedSince(own, promoted *migrationv1.State) bool {
	finished := own.GetFinished()
	return own != nil && (finished == nil || finished.GetRevision() > promoted.GetClaim().GetSnapshotRevision())
}

// checkPrimary refuses to begin a standby that could not replace its primary.
func (m *migrator) checkPrimary(ctx context.Context) error {
	fences, err := m.within(ctx, "source", m.fences)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(fences, fence.ofMigration) {
		return errors.New("--from is fenced, because another cluster has replaced it: set --from to the current primary")
	}
	if err := m.checkQuota(ctx); err != nil {
		return err
	}
	return m.checkV2(ctx, false)
}

// checkV2 refuses a source whose keys of etcd's v2 API would be lost.
func (m *migrator) checkV2(ctx context.Context, cutover bool) error {
	if m.discardV2 {
		return nil
	}
	source := v2keys.Source{Client: m.source.Client, Log: m.log, Timeout: m.timeout}
	urls, err := m.within(ctx, "source", func(ctx context.Context) ([]string, error) {
		return source.URLs(ctx, m.from.Endpoints)
	})
	if err != nil || len(urls) == 0 {
		return err
	}
	return source.Check(ctx, urls, cutover)
}

// warnAboutQuota logs if a quota has changed so that checkQuota fails. Stopping the copy would only lose more.
func (m *migrator) warnAboutQuota(ctx context.Context) {
	if err := m.checkQuota(ctx); errors.Is(err, errQuota) {
		m.log.Warn("the standby may run out of space", "reason", err)
	}
}

var errQuota = errors.New("the standby's quota is smaller than the primary's")

// checkQuota refuses a target that can hold less than the source. etcd before 3.6 does not report its quota, so there
// only its current size counts.
func (m *migrator) checkQuota(ctx context.Context) error {
	source, err := m.readQuota(ctx, "source")
	if err != nil {
		return err
	}
	target, err := m.readQuota(ctx, "target")
	quota, needed := target.GetDbSizeQuota(), cmp.Or(source.GetDbSizeQuota(), source.GetDbSizeInUse())
	if quota > 0 && (needed < 0 || quota < needed) { // a negative quota is no limit
		return fmt.Errorf("%w: it is %d bytes; restart the standby with --quota-backend-bytes=%d", errQuota, quota, needed)
	}
	return err
}

// checkRoom refuses a standby that is over its quota, which applies again once it is promoted. It waits for the
// command's timeout, because a compaction may be freeing the space of a catch-up.
func (m *migrator) checkRoom(ctx context.Context) error {
	m.warnAboutQuota(ctx)
	for began := time.Now(); ; {
		status, err := m.readQuota(ctx, "target")
		if err != nil || status.GetDbSizeQuota() <= 0 || status.GetDbSizeInUse() < status.GetDbSizeQuota() {
			return err
		}
		if time.Since(began) >= m.timeout {
			return fmt.Errorf("the standby uses %d bytes and its quota is %d, so it would refuse writes: "+
				"restart it with a larger --quota-backend-bytes", status.GetDbSizeInUse(), status.GetDbSizeQuota())
		}
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return err
		}
	}
}

func (m *migrator) readQuota(ctx context.Context, side string) (*pb.StatusResponse, error) {
	read := pb.NewMaintenanceClient(m.conn(side)).Status
	return m.ask(ctx, side, "read the "+side+"'s quota", read, &pb.StatusRequest{})
}
