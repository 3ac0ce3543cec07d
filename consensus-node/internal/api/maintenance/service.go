// Package maintenance serves the requests about one member and its database: status, leader transfer,
// defragmentation, hashes, snapshots and downgrade.
package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// Service implements the methods of etcd's Maintenance service, except Alarm.
type Service struct {
	backend       *backend.Backend
	quotaBytes    int64
	claimCopy     func(bytes int64) (release func(), err error)
	defragmenting sharedWork
	defragmented  atomic.Pointer[defragmented] // the last success, or nil
	// hashing admits one hash at a time, since each uses a CPU for a full scan of the database. A caller must
	// hold no read snapshot while it waits, because that would keep freed pages from being reused.
	hashing *semaphore.Weighted
	// replaying admits one replay of the log for a snapshot at a time, since each builds another index of all keys.
	replaying *semaphore.Weighted
}

// New returns a Service. claimCopy reserves disk space for a copy of the database until release is
// called, or fails if the copy would fill the disk.
func New(b *backend.Backend, quotaBytes int64, claimCopy func(bytes int64) (release func(), err error)) *Service {
	return &Service{
		backend: b, quotaBytes: quotaBytes, claimCopy: claimCopy,
		hashing: semaphore.NewWeighted(1), replaying: semaphore.NewWeighted(1),
	}
}

// Status describes this member. It also works without a leader. minIndex is as in Backend.RecentView.
func (s *Service) Status(ctx context.Context, minIndex uint64) (proto.Message, error) {
	view, err := s.backend.RecentView(ctx, minIndex)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	raft := s.backend.Raft.Status()
	response := &pb.StatusResponse{
		Header:           s.backend.Header(view.KV.Revision()),
		Version:          version.API,
		DbSize:           s.backend.Store.Size(),
		DbSizeInUse:      s.backend.Store.SizeInUse(),
		DbSizeQuota:      s.quotaBytes,
		Leader:           raft.Leader,
		RaftIndex:        raft.Commit,
		RaftTerm:         raft.Term,
		RaftAppliedIndex: view.Index,
		IsLearner:        raft.Learner,
		StorageVersion:   version.API,
		DowngradeInfo:    &pb.DowngradeInfo{},
	}
	response.Header.RaftTerm = raft.Term // the term may have changed between the two reads
	if raft.Leader == 0 {
		response.Errors = append(response.Errors, rpctypes.ErrNoLeader.Error())
	}
	member := s.backend.MemberStatus()
	if fault := cmp.Or(member.Fault, member.Joining); fault != nil {
		response.Errors = append(response.Errors, health.MemberFaultPrefix+fault.Error())
	}
	if reason := member.Judge().UnconfirmedReads; reason != nil {
		response.Errors = append(response.Errors, reason.Error())
	}
	if lost := len(s.backend.Store.Lost()); lost > 0 { // without the keys, because any user may ask
		response.Errors = append(response.Errors, fmt.Sprintf(
			"holdfast: damaged values cannot be read and prevent snapshots (%d, named in the member's log); %s", lost, store.LostRemedy))
	}
	for _, alarm := range s.backend.Alarms(view, pb.AlarmType_NONE) {
		response.Errors = append(response.Errors, alarm.String())
	}
	// The quota also counts the writes that are not committed yet. Without them, the alarm would seem to have lost its cause.
	if len(s.backend.Alarms(view, pb.AlarmType_NOSPACE)) > 0 {
		response.DbSizeInUse += s.backend.Store.PendingStored()
		response.DbSize = max(response.GetDbSize(), response.GetDbSizeInUse())
	}
	return response, nil
}

// errTransferTimeout has etcd's text, and the code that etcd uses for errors outside its error table.
var errTransferTimeout = status.Error(codes.Unknown, "etcdserver: request timed out, leader transfer took too long")

// MoveLeader transfers leadership to another voter and waits until it leads.
func (s *Service) MoveLeader(ctx context.Context, request *pb.MoveLeaderRequest, view *node.View) (proto.Message, error) {
	raft := s.backend.Raft.Status()
	if raft.Leader != raft.ID {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	target, ok := view.Members.Get(request.GetTargetID())
	if !ok || target.Learner {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	response := &pb.MoveLeaderResponse{} // etcd sets no header either
	bounded, cancel := context.WithTimeout(ctx, s.backend.Limits.RequestTimeout)
	defer cancel()
	switch err := s.backend.Raft.TransferLeader(bounded, target.ID); {
	case errors.Is(err, raftnode.ErrFaultyTransferee):
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	case err != nil:
		return nil, errTransferTimeout
	case target.ID == raft.ID:
		return response, nil
	}
	if next, err := s.backend.Raft.NextLeader(bounded, raft.Term); err != nil || next != target.ID { // the target may have lost the election
		return nil, errTransferTimeout
	}
	return response, nil
}
