package node_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// following is a member that has proposed nothing.
type following struct{ *waiting }

func (following) Waits(uint64) bool { return false }

func TestWriteIDs(t *testing.T) {
	b := startWith(t, t.TempDir(), func(cfg *node.Config) { cfg.Waiting = following{cfg.Waiting.(*waiting)} })
	defer b.close()
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}
	txn := func(id uint64, writeID string) *journalv1.Command {
		request := encoded(t, &pb.TxnRequest{Success: []*pb.RequestOp{get}})
		return &journalv1.Command{Id: id, WriteId: []byte(writeID), Command: &journalv1.Command_Txn{Txn: request}}
	}
	got := map[string]apply.Outcome{}
	await := func(writeID string) { b.node.WriteIDs.Await(writeID, func(o apply.Outcome) { got[writeID] = o }) }
	await("early")
	await("forgotten")
	b.node.WriteIDs.Forget("forgotten")
	b.waiting.seen = func(apply.Outcome) { await("late") } // its command has been applied without its reads

	commands := []*journalv1.Command{put(t, 1, "k"), txn(2, "early"), txn(3, "forgotten"), txn(4, "late")}
	require.NoError(t, b.node.Apply([]*raftpb.Entry{entry(t, 1, 1, commands...)}))
	require.Len(t, got, 1)
	require.EqualValues(t, 2, got["early"].ID)
	require.Len(t, got["early"].Response.(*pb.TxnResponse).GetResponses()[0].GetResponseRange().GetKvs(), 1)
}
