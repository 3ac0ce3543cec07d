package maintenance

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/offline"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// Clients do not retry these errors, so their users see them.
var (
	errNoData = status.Error(codes.FailedPrecondition,
		"holdfast: this member has never had the cluster's data: save the snapshot from another member")
	errLeftOut = status.Error(codes.FailedPrecondition, fitness.ErrLeftOut.Error()+
		": save the snapshot from another member. "+
		"To save this member's data anyway, stop it and pass member/snap/db in its data directory "+
		`to "holdfast snapshot restore" with --skip-hash-check`)
)

// allowUnconfirmed decides whether to send a state that no leader has confirmed. A backup job must not replace
// good files with it while other members may have better data.
func (s *Service) allowUnconfirmed(ctx context.Context) error {
	b := s.backend
	if state := b.Node.State(); state == nil || state.GenerationPending() && state.KV.Revision() <= 1 ||
		!b.Node.Lists(b.MemberID) {
		return errNoData
	}
	b.Absence.Refresh(ctx) // the others may have just been started or stopped
	if b.MemberStatus().Judge().UnconfirmedReads != nil {
		return errLeftOut
	}
	b.Logger.WarnContext(ctx, "no leader has confirmed this member's state: the snapshot may lack the latest writes")
	return nil
}

// withLog passes use a snapshot with the content of base and the log entries after it. Another member may have
// acknowledged their writes. This member must not apply them, so it applies them to a copy of its database.
//
// That can take longer than a proxy waits for the first message, so withLog first sends one without data.
func (s *Service) withLog(
	ctx context.Context, base *store.DBSnapshot, send backend.SendFunc, use func(*store.DBSnapshot) error,
) error {
	commit := s.backend.Raft.Status().Commit
	entries, ok := s.backend.Raft.EntriesAfter(base.Index, base.Term)
	if !ok { // the member is catching up, so it has a leader after all
		return rpctypes.ErrGRPCTimeout
	}
	if len(entries) == 0 {
		return use(base)
	}
	release, err := s.claimCopy(base.Size)
	if err != nil {
		return status.Errorf(codes.ResourceExhausted, "holdfast: without a quorum, a snapshot needs a temporary copy "+
			"of the database for the last writes in the log, but %v: make room on the member's disk and retry", err)
	}
	defer release()
	if err := send(&pb.SnapshotResponse{RemainingBytes: uint64(base.Size), Version: base.StorageVersion}, 0); err != nil {
		return err
	}
	clone, err := s.replay(ctx, base, entries, commit)
	if err != nil {
		return err
	}
	defer func() { _ = clone.Close(context.WithoutCancel(ctx)) }() // its content is discarded
	snapshot, err := clone.DBSnapshot(ctx)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	return use(snapshot)
}

// replay returns a clone of base to which the entries have been applied. The caller must close it.
func (s *Service) replay(
	ctx context.Context, base *store.DBSnapshot, entries []*raftpb.Entry, commit uint64,
) (*store.Store, error) {
	if err := s.replaying.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.replaying.Release(1)
	clone, err := s.backend.Store.Clone(ctx, base)
	if err != nil {
		return nil, err
	}
	machine, err := offline.Open(clone) //nolint:contextcheck // the state machine cannot be interrupted
	if err == nil {
		err = offline.Replay(machine, entries, commit) //nolint:contextcheck // as above
		machine.Close()
	}
	if err != nil {
		return nil, errors.Join(err, clone.Close(context.WithoutCancel(ctx)))
	}
	return clone, nil
}
