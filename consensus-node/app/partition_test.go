package app

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// firewall is a member's interceptor that ends the Raft streams of blocked senders.
type firewall struct {
	blocked sync.Map // by member ID
}

func (f *firewall) intercept(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return handler(server, &filteredStream{ServerStream: stream, firewall: f})
}

type filteredStream struct {
	grpc.ServerStream
	firewall *firewall
	sender   uint64
}

func (s *filteredStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if first, ok := m.(interface{ GetHello() *peerv1.Hello }); ok && first.GetHello() != nil {
		s.sender = first.GetHello().GetFrom()
	}
	if _, blocked := s.firewall.blocked.Load(s.sender); blocked {
		return status.Error(codes.Unavailable, "blocked by the test")
	}
	return nil
}

// mute blocks the Raft messages from m to the others, until heal.
func mute(m *member3, others []*member3) {
	for _, o := range others {
		o.firewall.blocked.Store(m.node.memberID, true)
	}
}

// cutOff blocks the Raft messages between m and the others in both directions, until heal.
func cutOff(m *member3, others []*member3) {
	mute(m, others)
	for _, o := range others {
		mute(o, []*member3{m})
	}
}

func heal(members []*member3) {
	for _, m := range members {
		m.firewall.blocked.Clear()
	}
}

// strandWrite partitions the leader and puts the key "lost" into its log. It returns once that member has stepped down,
// with the channel on which the write will be answered.
func strandWrite(t *testing.T, members []*member3, partition func(*member3, []*member3)) (*member3, <-chan *consensusv1.Answer) {
	t.Helper()
	for range 10 {
		old := leaderOf(t, members)
		c, write := newCaller(t, old.calls), call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte("lost")})
		answers := make(chan *consensusv1.Answer, 1)
		partition(old, without(members, old))
		go func() { answers <- c.do(write)[0] }()
		taken := false // a write is also pending for a moment at a member that has stepped down and refuses it
		require.Eventually(t, func() bool {
			pending := old.node.packer.Pending() > 0
			leads := old.node.raft.Status().Leader == old.node.memberID
			taken = taken || pending && leads
			return len(answers) > 0 || taken && pending && !leads
		}, 20*time.Second, time.Millisecond)
		if len(answers) == 0 {
			return old, answers
		}
		require.True(t, (<-answers).GetNotProposed(), "only a member that no longer leads can answer the write")
		heal(members)
	}
	t.Fatal("no leader took the write")
	return nil, nil
}
