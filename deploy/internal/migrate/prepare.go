package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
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

// firstState returns the state that the first claim succeeds, which describes the source.
func firstState(snapshot *follow.Snapshot) *migrationv1.State {
	claim := &migrationv1.Claim{SnapshotRevision: snapshot.Revision, SourceGeneration: snapshot.Generation}
	if snapshot.Etcd {
		claim.SnapshotIndex = max(snapshot.Index, 1)
	}
	return &migrationv1.State{SourceClusterId: snapshot.ClusterID, Claim: claim}
}

// checkDirection refuses a source that is the target, or that is a standby itself.
func (m *migrator) checkDirection(ctx context.Context) error {
	source, err := within(ctx, m, "source", m.source.Head)
	if err != nil {
		return err
	}
	imported, err := within(ctx, m, "source", m.sourceImport)
	if err != nil {
		return err
	}
	target, err := within(ctx, m, "target", m.target.asSource().Head)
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

// sourceImport returns the state of the source's own import, or nil for etcd.
func (m *migrator) sourceImport(ctx context.Context) (*migrationv1.ImportResponse, error) {
	read := migrationv1.NewMigrationClient(m.source.Client).ImportStatus
	response, err := connect.Call(ctx, m.log, "read the source's state", read, &migrationv1.ImportStatusRequest{})
	if status.Code(err) == codes.Unimplemented {
		err = nil
	}
	return response, err
}

// checkDistinct decides whether two sides with one cluster ID are one cluster. Equal peer URLs and tokens give two
// clusters the same ID, but not the same generation.
func (m *migrator) checkDistinct(ctx context.Context, sourceIsHoldfast bool) error {
	source, err := within(ctx, m, "source", m.source.Generation)
	if err != nil {
		return err
	}
	target, err := within(ctx, m, "target", m.target.asSource().Generation)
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

// checkPrimary refuses to begin a standby that could not replace its primary.
func (m *migrator) checkPrimary(ctx context.Context) error {
	fences, err := within(ctx, m, "source", m.fences)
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
	read := func(side string, client pb.MaintenanceClient) (*pb.StatusResponse, error) {
		return within(ctx, m, side, func(ctx context.Context) (*pb.StatusResponse, error) {
			return connect.Call(ctx, m.log, "read the "+side+"'s quota", client.Status, &pb.StatusRequest{})
		})
	}
	source, err := read("source", pb.NewMaintenanceClient(m.source.Client))
	if err != nil {
		return err
	}
	target, err := read("target", pb.NewMaintenanceClient(m.target))
	quota, needed := target.GetDbSizeQuota(), cmp.Or(source.GetDbSizeQuota(), source.GetDbSizeInUse())
	if quota > 0 && (needed < 0 || quota < needed) { // a negative quota is no limit
		return fmt.Errorf("%w: it is %d bytes; restart the standby with --quota-backend-bytes=%d", errQuota, quota, needed)
	}
	return err
}
