package lease

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/rights"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// gone is an owner that has none of the leases that it is asked for.
type gone struct{ *owning }

func (gone) Remaining(_ context.Context, request *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	response := &leasev1.RemainingResponse{}
	for _, id := range request.GetLeases() {
		response.Remaining = append(response.Remaining, &leasev1.Remaining{Lease: id, Outcome: leasev1.Outcome_OUTCOME_NOT_FOUND})
	}
	return response, nil
}

// until is a consensus tier that has a lease before a revision. Each question finds it one revision further.
type until struct{ revision, end int64 }

func (u *until) Do(context.Context, *calls.Call) (*consensusv1.Answer, error) {
	response := &pb.LeaseTimeToLiveResponse{Header: &pb.ResponseHeader{Revision: u.revision}, ID: 1, TTL: -1}
	if u.revision < u.end {
		response.TTL, response.GrantedTTL, response.Keys = 5, 5, [][]byte{[]byte("k")}
	}
	u.revision++
	encoded, err := proto.Marshal(response)
	return &consensusv1.Answer{Response: encoded, Revision: response.GetHeader().GetRevision()}, err
}

// A lease that ends between the question for its keys and that for its rest is gone at a revision at which it is.
func TestALeaseIsGoneWhereItIs(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		i, _ := only(t, gone{&owning{}})
		ask := func(end int64) (*pb.LeaseTimeToLiveResponse, error) {
			service := NewService(i, i.topology, &until{7, end}, rights.New(nil, i.topology), RemovalTimeDefault, slog.New(slog.DiscardHandler))
			answer, err := service.TimeToLive(t.Context(), timeToLiveOfLeaseOne(t), 0)
			response := &pb.LeaseTimeToLiveResponse{}
			require.NoError(t, proto.Unmarshal(answer.GetResponse(), response))
			require.Equal(t, response.GetHeader().GetRevision(), answer.GetRevision())
			return response, err
		}
		response, err := ask(8)
		require.NoError(t, err)
		require.EqualValues(t, -1, response.GetTTL())
		require.EqualValues(t, 8, response.GetHeader().GetRevision())
		require.Empty(t, response.GetKeys())
		_, err = ask(1000)
		require.Equal(t, codes.Unavailable, status.Code(err), "it comes and goes all the time")
	})
}

func timeToLiveOfLeaseOne(t *testing.T) *calls.Call {
	t.Helper()
	request, err := proto.Marshal(&pb.LeaseTimeToLiveRequest{ID: 1})
	require.NoError(t, err)
	return &calls.Call{Request: request}
}

// counting is an owner whose lease has as many seconds left as it has had requests.
type counting struct {
	*owning
	granted  uint64
	requests atomic.Int64
}

func (c *counting) Remaining(_ context.Context, request *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	response := &leasev1.RemainingResponse{}
	for _, id := range request.GetLeases() {
		response.Remaining = append(response.Remaining, &leasev1.Remaining{
			Lease: id, Outcome: leasev1.Outcome_OUTCOME_RENEWED, RemainingTtlS: c.requests.Add(1), GrantedSequence: c.granted,
		})
	}
	return response, nil
}

// delayed is a consensus tier that reports a lease after a delay.
type delayed struct {
	granted uint64
	delay   time.Duration
}

func (d delayed) Do(context.Context, *calls.Call) (*consensusv1.Answer, error) {
	time.Sleep(d.delay)
	encoded, err := proto.Marshal(&pb.LeaseTimeToLiveResponse{ID: 1, TTL: 5, GrantedTTL: 5})
	return &consensusv1.Answer{Response: encoded, GrantedSequence: d.granted}, err
}

func TestTheOwnersFirstResponseMustBeRecentAndOfTheSameGrant(t *testing.T) {
	const soon = 50 * time.Millisecond
	for name, c := range map[string]struct {
		node     delayed
		owner    uint64
		requests int64
	}{
		"same grant":    {delayed{3, soon}, 3, 1},
		"granted again": {delayed{4, soon}, 3, 2},
		"older owner":   {delayed{3, soon}, 0, 2},
		"both older":    {delayed{0, soon}, 0, 2},
		"slow node":     {delayed{3, time.Second}, 3, 2},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				i, _ := only(t, &counting{owning: &owning{}, granted: c.owner})
				log := slog.New(slog.DiscardHandler)
				service := NewService(i, i.topology, c.node, rights.New(nil, i.topology), RemovalTimeDefault, log)
				answer, err := service.TimeToLive(t.Context(), timeToLiveOfLeaseOne(t), 0)
				require.NoError(t, err)
				response := &pb.LeaseTimeToLiveResponse{}
				require.NoError(t, proto.Unmarshal(answer.GetResponse(), response))
				require.Equal(t, c.requests, response.GetTTL())
			})
		})
	}
}
