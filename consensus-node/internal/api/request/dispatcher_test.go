package request

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/maintenance"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// present is the backend.Absence of a member that is never left out.
type present struct{}

func (present) LeftOut() bool           { return false }
func (present) Refresh(context.Context) {}

// setHealthy sets the hooks of b to those of a member without problems.
func setHealthy(b *backend.Backend) {
	b.Absence, b.Joining = present{}, func() error { return nil }
	b.Conflict = func() (string, bool) { return "", false }
	b.Unverified = func() error { return nil }
	b.Disputed = func() bool { return false }
	b.RoundTrip = func(uint64) time.Duration { return 0 }
}

// newDispatcher returns a Dispatcher without a quota.
func newDispatcher(b backend.Backend) *Dispatcher {
	if b.Node == nil {
		b.Node = &node.Node{} // a stopped one
	}
	if b.Raft == nil {
		b.Raft = &raftnode.Node{} // it knows no leader
	}
	setHealthy(&b)
	return New(Config{
		Backend: &b, Maintenance: maintenance.New(&b, -1, nil), Auth: &authorize.Service{Backend: &b},
		Guard: &writeguard.Guard{Node: b.Node, Raft: b.Raft, Store: b.Store, QuotaBytes: -1},
	})
}

func TestEveryMethodHasAHandler(t *testing.T) {
	d := newDispatcher(backend.Backend{})
	for number, name := range consensusv1.Method_name {
		if id := consensusv1.Method(number); id != consensusv1.Method_METHOD_UNSPECIFIED {
			streams := api.MethodByID(id).ServerStreams
			require.Equal(t, streams, d.handler(id).stream != nil, name)
			require.Equal(t, !streams, d.handler(id).parse != nil, name)
		}
	}
	for _, id := range []consensusv1.Method{-1, 0, consensusv1.Method_METHOD_SNAPSHOT, 1000} {
		_, err := d.parse(&consensusv1.Call{Method: id})
		require.Equal(t, codes.Unimplemented, status.Code(err), id)
	}
}

func TestAdmit(t *testing.T) {
	d := newDispatcher(backend.Backend{Raft: &raftnode.Node{}}) // it knows no leader
	const put, rangeStream = consensusv1.Method_METHOD_PUT, consensusv1.Method_METHOD_RANGE_STREAM
	for i, tc := range []struct {
		method        consensusv1.Method
		requireLeader bool
		from          origin
		as            role
		want          error
	}{
		{put, false, fromProxy, voter, nil},
		{put, true, fromProxy, voter, rpctypes.ErrGRPCNoLeader},
		{put, true, fromProxy, learner, errRedirect},
		{put, false, fromProxy, nonMember, errRedirect},
		{put, false, fromAdmin, learner, rpctypes.ErrGRPCNotSupportedForLearner},
		{put, false, fromAdmin, nonMember, errRedirect},
		{consensusv1.Method_METHOD_STATUS, false, fromAdmin, learner, nil},
		{consensusv1.Method_METHOD_STATUS, true, fromProxy, nonMember, rpctypes.ErrGRPCNoLeader},
		{consensusv1.Method_METHOD_SNAPSHOT, false, fromStream, learner, nil},
		{rangeStream, false, fromStream, voter, nil},
		{rangeStream, false, fromStream, learner, rpctypes.ErrGRPCNotSupportedForLearner},
		{rangeStream, true, fromStream, learner, rpctypes.ErrGRPCNoLeader},
		{rangeStream, false, fromStream, nonMember, rpctypes.ErrGRPCNotLeader},
	} {
		call := &consensusv1.Call{Method: tc.method, RequireLeader: tc.requireLeader}
		require.Equal(t, tc.want, d.admit(call, tc.from, tc.as), "case %d", i)
		require.Zero(t, testing.AllocsPerRun(10, func() { _ = d.admit(call, tc.from, tc.as) }))
	}
}

// While a large request is checked, the stream that it came on goes on, and who sent it may give it up.
func TestLargeRequestsHoldUpNobody(t *testing.T) {
	d := newDispatcher(backend.Backend{Raft: &raftnode.Node{}, Node: &node.Node{}})
	for range cap(d.checking) {
		d.checking <- struct{}{}
	}
	answers := make(chan *consensusv1.Answer, 3)
	var long Cancels
	var calls []*consensusv1.Call
	for id, length := range []int{largeRequest + 1, largeRequest + 1, 1} { // of what no request begins with
		calls = append(calls, &consensusv1.Call{
			Id: uint64(id), Method: consensusv1.Method_METHOD_STATUS, Request: bytes.Repeat([]byte{0xff}, length),
		})
	}
	d.Dispatch(t.Context(), calls, &long, func(_ *consensusv1.Call, answer *consensusv1.Answer) { answers <- answer })
	require.EqualValues(t, 2, (<-answers).GetId())
	long.Cancel(1)
	given := <-answers
	require.EqualValues(t, 1, given.GetId())
	require.Equal(t, codes.Canceled, codes.Code(given.GetCode()))
	<-d.checking
	checked := <-answers
	require.EqualValues(t, 0, checked.GetId())
	require.Equal(t, codes.Internal, codes.Code(checked.GetCode()))
	require.Empty(t, long.cancels)
}

// A read that comes while others are asked for belongs to the next round: an index that was asked for before it came may miss what was
// acknowledged meanwhile.
func TestALaterReadGetsALaterIndex(t *testing.T) {
	var q readRound
	a, b, c := read{call: &consensusv1.Call{Id: 1}}, read{call: &consensusv1.Call{Id: 2}}, read{call: &consensusv1.Call{Id: 3}}
	require.True(t, q.add([]read{a}))
	require.Equal(t, []read{a}, q.take())
	require.False(t, q.add([]read{b}), "somebody is at it")
	require.False(t, q.add([]read{c}))
	require.Equal(t, []read{b, c}, q.take())
	require.Empty(t, q.take())
	require.True(t, q.add([]read{a}), "nobody is at it any more")
}

// Defragmenting a large database outlasts the request timeout. The caller still gets the answer.
func TestWorkMayTakeLongerThanARequestWaits(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		d := newDispatcher(backend.Backend{Limits: backend.Limits{RequestTimeout: 7 * time.Second}})
		work := func(ctx context.Context, _ *consensusv1.Call) (*consensusv1.Answer, error) {
			select {
			case <-time.After(time.Minute):
				return &consensusv1.Answer{Revision: 3}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		answer, err := d.retry(t.Context(), &consensusv1.Call{Method: consensusv1.Method_METHOD_DEFRAGMENT}, work)
		require.NoError(t, err)
		require.EqualValues(t, 3, answer.GetRevision())
		_, err = d.retry(t.Context(), &consensusv1.Call{Method: consensusv1.Method_METHOD_PUT}, work)
		require.ErrorIs(t, err, rpctypes.ErrGRPCTimeout)
	})
}

// A client that stops reading, for example because its disk hangs, keeps its snapshot open only while there is
// space: pages freed in the meantime cannot be reused.
func TestAnUnreadSnapshotEndsWhenSpaceIsShort(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		closed := 0
		n, database := newNode(t, store.Options{ObserveSnapshot: func(time.Duration) { closed++ }}, func(db node.Store) node.Store { return db })
		var log bytes.Buffer
		b := &backend.Backend{
			Raft: &raftnode.Node{}, Node: n, Store: database, Limits: backend.Limits{RequestTimeout: time.Second}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		}
		setHealthy(b)
		ended, began := make(chan struct{}), time.Now()
		d := New(Config{Backend: b, Auth: &authorize.Service{Backend: b}, Maintenance: maintenance.New(b, 1, func(int64) (func(), error) {
			if time.Since(began) < time.Hour { // nor does the quota end it, because the file has not grown
				return func() {}, nil
			}
			return nil, errors.New("the disk is full")
		})})
		err := d.ServeStream(t.Context(), &consensusv1.Call{Method: consensusv1.Method_METHOD_SNAPSHOT}, func(proto.Message, int64) error {
			<-ended // as gRPC's streams wait, until their handler has returned
			return context.Canceled
		})
		close(ended)
		require.Equal(t, codes.DeadlineExceeded, status.Code(err))
		require.Equal(t, time.Hour, time.Since(began))
		require.Equal(t, 1, closed)
		require.Contains(t, log.String(), "its client had stopped reading")
	})
}
