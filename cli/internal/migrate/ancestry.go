package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// This file decides whether the source's history continues the one that the target has copied. Each check
// returns follow.ErrDiverged, wrapped, if it does not. DESIGN.md says what each can detect.

// checkGeneration compares the source's generation with the one that was copied.
func (m *migrator) checkGeneration(ctx context.Context, state *migrationv1.State) error {
	generation, err := m.source.Generation(ctx)
	if err != nil {
		return err
	}
	return sameGeneration(state, generation)
}

func sameGeneration(state *migrationv1.State, generation *uint64) error {
	switch claim := state.GetClaim(); {
	case claim.SourceGeneration != nil && generation == nil:
		return fmt.Errorf("%w: it was Holdfast, and is now etcd", follow.ErrDiverged)
	case claim.GetSnapshotIndex() != 0 && generation != nil:
		return fmt.Errorf("%w: it was etcd, and is now Holdfast", follow.ErrDiverged)
	default:
		_, err := follow.SameGeneration(claim.SourceGeneration, generation)
		return err
	}
}

// checkIdentity makes the checks that read no keys. The import must be active.
func (m *migrator) checkIdentity(ctx context.Context, target *migrationv1.ImportResponse) error {
	state := target.GetState()
	if err := m.checkGeneration(ctx, state); err != nil {
		return err
	}
	_, err := m.source.Check(ctx, follow.State{ClusterID: state.GetSourceClusterId(), Revision: target.GetRevision()})
	return err
}

// checkBeforeClaim is checkIdentity, and also requires equal keys from a source that was refused before: a
// compaction since then may have removed the evidence that checkSnapshot would need.
func (m *migrator) checkBeforeClaim(ctx context.Context, target *migrationv1.ImportResponse) error {
	if err := m.checkIdentity(ctx, target); err != nil || !target.GetState().GetClaim().GetSourceRefused() {
		return err
	}
	err := m.checkKeys(ctx, target.GetRevision())
	if errors.Is(err, follow.ErrCompacted) {
		return fmt.Errorf("%w: it was refused before, and has compacted revision %d since", follow.ErrDiverged,
			target.GetRevision())
	}
	return err
}

// verify checks the source before a watch continues after from. verified is when the source last passed, or zero.
func (c *copier) verify(ctx context.Context, from follow.State, verified time.Time) error {
	if err := c.checkIdentity(ctx, c.writer.state()); err != nil {
		return err
	}
	if !verified.IsZero() {
		if continues, err := c.source.Continues(ctx, from.Generation, verified); continues || err != nil {
			return err
		}
	}
	if from.Auth != nil {
		if _, err := c.source.CheckAuth(ctx, from.Auth); err != nil {
			return err
		}
	}
	return c.checkKeys(ctx, from.Revision)
}

// checkKeys compares all keys of both sides at a revision. It returns follow.ErrCompacted if the
// source no longer has it.
func (m *migrator) checkKeys(ctx context.Context, revision int64) error {
	if m.sameHash(ctx, revision) {
		return nil
	}
	err := eachPage(m.log, revision, func(request *pb.RangeRequest) (*pb.RangeResponse, error) {
		return m.compare(ctx, request)
	})
	switch {
	case errors.Is(err, rpctypes.ErrGRPCCompacted):
		return fmt.Errorf("%w: the copy is at revision %d", follow.ErrCompacted, revision)
	case errors.Is(err, errDiffers), errors.Is(err, rpctypes.ErrGRPCFutureRev):
		return fmt.Errorf("%w: %w", follow.ErrDiverged, plain(err))
	}
	return err
}

// sameHash reports whether both sides have the same HashKV, which saves sending all keys between them. Different
// hashes prove nothing, because they also cover history.
func (m *migrator) sameHash(ctx context.Context, revision int64) bool {
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	var hashes [2]uint32
	group, ctx := errgroup.WithContext(ctx)
	for i, side := range []string{"source", "target"} {
		group.Go(func() error {
			response, err := pb.NewMaintenanceClient(m.conn(side)).HashKV(ctx, &pb.HashKVRequest{Revision: revision})
			hashes[i] = response.GetHash()
			return err
		})
	}
	return group.Wait() == nil && hashes[0] == hashes[1]
}

// copiedKey is a key of the target.
type copiedKey struct {
	version history.Version
	leased  bool
	// inSnapshot is set once a row of the snapshot has kept, changed or deleted the key.
	inSnapshot bool
}

// checkSnapshot checks that the snapshot can follow from the target's keys. It returns the target's keys that the
// snapshot lacks, in order: their deletions were compacted.
func (l loader) checkSnapshot(ctx context.Context, target *migrationv1.ImportResponse) ([]string, error) {
	if err := checkCounters(l.snapshot, target.GetState(), l.head); err != nil || l.head == 1 {
		return nil, err
	}
	keys, err := l.targetKeys(ctx, cmp.Or(target.GetState().GetFinished().GetRevision(), target.GetRevision()))
	if err != nil {
		return nil, err
	}
	// Only the last row of each key counts, because a compaction removes the earlier ones in the background.
	differing, related := map[string]bool{}, false
	err = l.snapshot.Scan(0, max(l.head, l.base), func(event *mvccpb.Event, _ int64) error {
		key := string(event.GetKv().GetKey())
		row := history.VersionOf(event.GetKv())
		// A raised revision ends a copy. After a promotion, the writes before it are still worth listing.
		raised := key == "" && row.Modified > max(l.head, target.GetState().GetBaseRevision())
		if raised && target.GetState().GetFinished() == nil {
			return fmt.Errorf("%w: a restore raised its revision to %d", follow.ErrDiverged, row.Modified)
		}
		copied, exists := keys[key]
		copied.inSnapshot = event.GetType() == mvccpb.Event_PUT || row.Modified > l.head
		if exists {
			keys[key] = copied
			related = related || row.Created == copied.version.Created
		}
		delete(differing, key)
		// An incomplete target lacks the keys whose only remaining versions are above its revision.
		checked := key != "" && event.GetType() == mvccpb.Event_PUT && (complete(target) || row.Modified <= l.head)
		if checked && !history.CanFollow(copied.version, l.head, row, max(l.head, l.base)) {
			differing[key] = true
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	for key := range differing {
		return nil, fmt.Errorf("%w: its key %q does not follow from the copied revision %d", follow.ErrDiverged, key, l.head)
	}
	return l.deletedKeys(keys, related || !complete(target))
}

// deletedKeys returns those of the target's keys that the snapshot lacks, if a compaction can explain that.
// Without a generation, only a common key (related) shows that the source was not wiped.
func (l loader) deletedKeys(keys map[string]copiedKey, related bool) (deleted []string, _ error) {
	lasting := false
	for key, copied := range keys {
		lasting = lasting || !copied.leased
		if !copied.inSnapshot {
			deleted = append(deleted, key)
		}
	}
	slices.Sort(deleted)
	switch {
	case len(deleted) > 0 && l.base <= l.head:
		return nil, fmt.Errorf("%w: it lacks the key %q at revision %d", follow.ErrDiverged, deleted[0], l.head)
	case l.standby && l.snapshot.Generation == nil && lasting && !related:
		return nil, fmt.Errorf("%w: it has none of the standby's %d keys, as after a wipe", follow.ErrDiverged, len(keys))
	}
	return deleted, nil
}

// checkCounters compares a snapshot's cluster ID, generation, revision and Raft index with those that were copied.
func checkCounters(snapshot *follow.Snapshot, state *migrationv1.State, copied int64) error {
	revision := max(copied, state.GetBaseRevision())
	if id := state.GetSourceClusterId(); snapshot.ClusterID != id || snapshot.Revision < revision {
		return fmt.Errorf("%w: the target has revision %d of cluster %x, and the snapshot revision %d of cluster %x",
			follow.ErrDiverged, revision, id, snapshot.Revision, snapshot.ClusterID)
	}
	// etcd needs a Raft entry for each revision, and a restore begins a new log.
	first := state.GetClaim()
	entries, revisions := int64(snapshot.Index-first.GetSnapshotIndex()), snapshot.Revision-first.GetSnapshotRevision()
	if first.GetSnapshotIndex() != 0 && revisions > 0 && entries < revisions {
		return fmt.Errorf("%w: its Raft index %d is too low for revision %d", follow.ErrDiverged, snapshot.Index,
			snapshot.Revision)
	}
	return sameGeneration(state, snapshot.Generation)
}

// targetKeys returns the keys that exist on the target at a revision. A read that named none would wait for the copy.
func (l loader) targetKeys(ctx context.Context, revision int64) (map[string]copiedKey, error) {
	keys := map[string]copiedKey{}
	err := eachPage(l.log, revision, func(request *pb.RangeRequest) (*pb.RangeResponse, error) {
		pages, err := l.read(ctx, "target", []*pb.RangeRequest{request})
		for _, kv := range at(pages, 0).GetKvs() {
			keys[string(kv.GetKey())] = copiedKey{version: history.VersionOf(kv), leased: kv.GetLease() != 0}
		}
		return at(pages, 0), err
	})
	return keys, err
}
