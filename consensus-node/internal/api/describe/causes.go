package describe

import (
	"cmp"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// causesOf returns the causes of a member with the status and the alarms.
func causesOf(status fitness.Status, alarms []*pb.AlarmMember) *consensusv1.Causes {
	fault := cmp.Or(status.Fault, status.Joining)
	causes := &consensusv1.Causes{
		Faulty:        fault != nil,
		LowDiskSpace:  errors.Is(fault, space.ErrLow),
		Damaged:       errors.Is(fault, store.ErrCorrupt),
		Disputed:      errors.Is(fault, peers.ErrNoMajority),
		WritesStalled: status.WritesStalled,
	}
	for _, alarm := range alarms {
		switch alarm.GetAlarm() {
		case pb.AlarmType_NOSPACE:
			causes.NoSpaceAlarms = append(causes.NoSpaceAlarms, alarm.GetMemberID())
		case pb.AlarmType_CORRUPT:
			causes.CorruptAlarms = append(causes.CorruptAlarms, alarm.GetMemberID())
		default:
		}
	}
	return causes
}
