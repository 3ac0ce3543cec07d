package calls

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// strict is a node that finds something wrong with empty requests, and carries out the others.
type strict struct {
	member
	got []consensusv1.Method
}

func (s *strict) transport(bool) (transport, error) { return s, nil }

func (s *strict) Go(call *consensusv1.Call, _ int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	s.got = append(s.got, call.GetMethod())
	answer := &consensusv1.Answer{}
	if call.GetMethod() == consensusv1.Method_METHOD_CHECK && len(call.GetRequest()) == 0 {
		answer.Response, _ = proto.Marshal(&consensusv1.Answer{Code: uint32(codes.InvalidArgument), Message: call.GetChecked().String()})
	}
	waiter.Done(answer, nil)
	return 0, nil
}

// Without a leader a node looks at each call once. Only the leader gets it, once there is one.
func TestCallsAreCheckedWithoutALeader(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		follower, leader := &strict{}, &strict{}
		c.nodes.Store("old", follower)
		c.nodes.Store("new", leader)
		voters["old"].report(1, 0)
		_, err := c.Do(t.Context(), &Call{Method: consensusv1.Method_METHOD_PUT})
		require.Equal(t, status.Error(codes.InvalidArgument, "METHOD_PUT"), err)

		put, ended := &Call{Method: consensusv1.Method_METHOD_PUT, Class: routing.Write, Request: []byte("a")}, make(chan error, 1)
		go func() { _, err := c.Do(t.Context(), put); ended <- err }()
		synctest.Sleep(time.Second)
		check := consensusv1.Method_METHOD_CHECK
		require.Equal(t, []consensusv1.Method{check, check}, follower.got)
		require.Empty(t, ended)
		voters["new"].report(2, 2)
		require.NoError(t, <-ended)
		require.Equal(t, []consensusv1.Method{consensusv1.Method_METHOD_PUT}, leader.got)
		require.Len(t, follower.got, 2)
	})
}
