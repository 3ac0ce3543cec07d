package lease

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/rights"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// failing answers each call with an error.
type failing struct{ err error }

func (f failing) Do(context.Context, *calls.Call) (*consensusv1.Answer, error) { return nil, f.err }

// The owner may acknowledge keepalives again as soon as it is certain that a revoke came to nothing, and not before.
func TestARefusedRevokeEndsItsStop(t *testing.T) {
	for name, test := range map[string]struct {
		err   error
		ended bool
	}{
		"not found":         {rpctypes.ErrGRPCLeaseNotFound, true},
		"too many requests": {status.Error(codes.Unknown, rpctypes.ErrTooManyRequests.Error()), true},
		"another unknown":   {status.Error(codes.Unknown, "something"), false},
		"timeout":           {rpctypes.ErrGRPCTimeout, false},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				owner := &owning{did: make(chan *leasev1.KeepAlive, 2)}
				i, _ := only(t, owner)
				service := NewService(i, i.topology, failing{test.err}, rights.New(nil, i.topology), RemovalTimeDefault, slog.New(slog.DiscardHandler))
				request, err := proto.Marshal(&pb.LeaseRevokeRequest{ID: 1})
				require.NoError(t, err)
				_, err = service.Revoke(t.Context(), &calls.Call{Request: request})
				require.Equal(t, test.err, err)
				synctest.Wait()
				stop := <-owner.did
				require.Equal(t, leasev1.Ask_ASK_STOP, stop.GetAsk())
				if !test.ended {
					require.Empty(t, owner.did)
					return
				}
				require.Len(t, owner.did, 1)
				resume := <-owner.did
				require.Equal(t, leasev1.Ask_ASK_RESUME, resume.GetAsk())
				require.Equal(t, stop.GetTicket(), resume.GetTicket())
			})
		})
	}
}

// nextOwner took its leases over a moment ago: it has stops wait until their former owner can acknowledge no more, and for its next tick.
type nextOwner struct {
	*owning
	from time.Time
}

func (h nextOwner) KeepAlives(stream leasev1.Keeper_KeepAlivesServer) error {
	for taken := uint64(1); ; taken++ {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		answers := &leasev1.KeepAliveAnswers{Taken: taken}
		for _, one := range batch.GetKeepAlives() {
			answer := &leasev1.KeepAliveAnswer{Id: one.GetId(), Outcome: leasev1.Outcome_OUTCOME_UNAVAILABLE}
			if !time.Now().Before(h.from) {
				answer.Outcome, answer.Epoch = leasev1.Outcome_OUTCOME_DONE, 1
			}
			answers.Answers = append(answers.Answers, answer)
		}
		if err := stream.Send(answers); err != nil {
			return err
		}
	}
}

// carriedOut has every call succeed.
type carriedOut struct{}

func (carriedOut) Do(context.Context, *calls.Call) (*consensusv1.Answer, error) {
	return &consensusv1.Answer{LeaseEpoch: 1}, nil
}

// A revoke that begins just after a change of the view is stopped at the new owner, which answers a little later than the removal time.
func TestARevokeWaitsForTheNextOwner(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		began := time.Now()
		i, _ := only(t, nextOwner{&owning{}, began.Add(RemovalTimeDefault + 100*time.Millisecond)})
		service := NewService(i, i.topology, carriedOut{}, rights.New(nil, i.topology), RemovalTimeDefault, slog.New(slog.DiscardHandler))
		request, err := proto.Marshal(&pb.LeaseRevokeRequest{ID: 1})
		require.NoError(t, err)
		_, err = service.Revoke(t.Context(), &calls.Call{Request: request})
		require.NoError(t, err)
		require.Less(t, time.Since(began), RemovalTimeDefault+500*time.Millisecond)
	})
}

// lagging is an owner that hears of the lease which has the id now only after it was asked once.
type lagging struct {
	*owning
	grants []uint64
}

func (l *lagging) KeepAlives(stream leasev1.Keeper_KeepAlivesServer) error {
	for taken := uint64(1); ; taken++ {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		answers := &leasev1.KeepAliveAnswers{Taken: taken}
		for _, one := range batch.GetKeepAlives() {
			answer := &leasev1.KeepAliveAnswer{Id: one.GetId(), Outcome: leasev1.Outcome_OUTCOME_DONE, Epoch: 1}
			if one.GetAsk() == leasev1.Ask_ASK_STOP {
				answer.GrantedSequence, l.grants = l.grants[0], l.grants[1:]
			}
			answers.Answers = append(answers.Answers, answer)
		}
		if err := stream.Send(answers); err != nil {
			return err
		}
	}
}

// granted is a consensus tier in which lease 1 was granted at a sequence.
type granted struct {
	sequence uint64
	asked    []uint64
	// blockedEpoch is that of the last call.
	blockedEpoch uint64
}

func (g *granted) Do(_ context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	var request consensusv1.LeaseRevoke
	if err := proto.Unmarshal(call.Request, &request); err != nil || request.GetId() != 1 {
		return nil, rpctypes.ErrGRPCLeaseNotFound
	}
	g.blockedEpoch = call.BlockedEpoch
	if g.asked = append(g.asked, request.GetGrantedSequence()); request.GetGrantedSequence() != g.sequence {
		return nil, status.Error(codes.Aborted, "another")
	}
	return &consensusv1.Answer{LeaseEpoch: 1}, nil
}

// A revoke is of the lease that was stopped. If another had the id by then, that is stopped and revoked.
func TestARevokeIsOfTheLeaseThatWasStopped(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		i, _ := only(t, &lagging{&owning{}, []uint64{3, 5}})
		nodes := &granted{sequence: 5}
		service := NewService(i, i.topology, nodes, rights.New(nil, i.topology), RemovalTimeDefault, slog.New(slog.DiscardHandler))
		request, err := proto.Marshal(&pb.LeaseRevokeRequest{ID: 1})
		require.NoError(t, err)
		_, err = service.Revoke(t.Context(), &calls.Call{Request: request})
		require.NoError(t, err)
		require.Equal(t, []uint64{3, 5}, nodes.asked)
	})
}

// The leader is told the epoch of the block also for a restored lease, which has no grant sequence.
func TestARevokeNamesTheEpochOfItsBlock(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		for _, sequence := range []uint64{3, 0} {
			i, _ := only(t, &lagging{&owning{}, []uint64{sequence}})
			nodes, logger := &granted{sequence: sequence}, slog.New(slog.DiscardHandler)
			service := NewService(i, i.topology, nodes, rights.New(nil, i.topology), RemovalTimeDefault, logger)
			request, err := proto.Marshal(&pb.LeaseRevokeRequest{ID: 1})
			require.NoError(t, err)
			_, err = service.Revoke(t.Context(), &calls.Call{Request: request})
			require.NoError(t, err)
			require.EqualValues(t, 1, nodes.blockedEpoch, "grant sequence %d", sequence)
		}
	})
}
