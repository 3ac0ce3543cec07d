package rights_test

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/rights"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// nodes answers calls after a millisecond, unless it is cut off. Only the token "good" is valid.
type nodes struct {
	follower *topology.Follower
	version  atomic.Uint64
	cutOff   atomic.Bool
	calls    atomic.Int64
	sessions atomic.Int64 // calls that presented a session
}

func (n *nodes) Do(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	n.calls.Add(1)
	if time.Sleep(time.Millisecond); n.cutOff.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	switch c := call.Credentials; {
	case c.GetSession() != nil:
		n.sessions.Add(1)
	case !c.GetInternal() && string(c.GetToken()) != "good":
		return nil, rpctypes.ErrGRPCInvalidAuthToken
	}
	n.follower.SawAuth(api.AuthVersion(n.version.Load()))
	response, err := (&consensusv1.Authorization{
		Credentials: &consensusv1.Credentials{Session: &consensusv1.Session{User: "u"}},
		Readable:    []*consensusv1.KeyRange{{Key: []byte("a"), RangeEnd: []byte("b")}},
	}).MarshalVT()
	return &consensusv1.Answer{Response: response, AuthVersion: n.version.Load()}, err
}

func start(t *testing.T, version uint64) (*rights.Authorizer, *nodes) {
	t.Helper()
	n := &nodes{follower: topology.New(topology.Config{Log: slog.New(slog.DiscardHandler)})}
	n.version.Store(version)
	n.follower.SawAuth(api.AuthVersion(version))
	a, done := rights.New(n, n.follower), make(chan struct{})
	go func() { a.Run(t.Context()); close(done) }()
	t.Cleanup(func() { <-done })
	synctest.Wait()
	return a, n
}

func token(text string) *consensusv1.Credentials {
	return &consensusv1.Credentials{Token: []byte(text)}
}

func TestNoNodeIsAskedWhileAuthIsOff(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		a, n := start(t, 2)
		s := a.Open(nil, func() {})
		time.Sleep(time.Minute)
		require.True(t, s.Current(nil) && s.Confirmed())
		_, err := a.Permit(t.Context(), &calls.Call{})
		require.NoError(t, err)
		require.Zero(t, n.calls.Load())
		n.follower.SawAuth(3)
		require.False(t, s.Current(nil))
	})
}

func TestConfirmationLapsesWithinASecond(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		a, n := start(t, 7)
		var changes atomic.Int64
		s := a.Open(token("good"), func() { changes.Add(1) })
		require.False(t, s.Confirmed())
		held, err := s.Fetch(t.Context())
		require.NoError(t, err)
		require.Equal(t, api.Ranges{{Key: "a", End: "b"}}, held.Readable)
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			require.True(t, s.Confirmed() && s.Current(held))
		}

		n.cutOff.Store(true)
		n.version.Store(9)
		time.Sleep(time.Second)
		require.False(t, s.Confirmed())

		n.cutOff.Store(false)
		time.Sleep(2 * time.Second)
		require.True(t, s.Confirmed())
		require.False(t, s.Current(held), "the read that confirms also reveals the change")
		require.EqualValues(t, 1, changes.Load())

		s.Close()
		time.Sleep(time.Second)
		before := n.calls.Load()
		time.Sleep(time.Minute)
		require.Equal(t, before, n.calls.Load(), "nothing needs confirming without streams")
	})
}

func TestStreamsOfOneSessionShareARequest(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		a, n := start(t, 7)
		streams := []*rights.Stream{a.Open(token("bad"), func() {})}
		for range 100 {
			streams = append(streams, a.Open(token("good"), func() {}))
		}
		for range 2 {
			var fetching sync.WaitGroup
			var refused atomic.Int64
			for _, s := range streams {
				fetching.Go(func() {
					if held, err := s.Fetch(t.Context()); err != nil || held.Refusal != nil {
						refused.Add(1)
					}
				})
			}
			fetching.Wait()
			require.EqualValues(t, 1, refused.Load())
		}
		require.EqualValues(t, 4, n.calls.Load())
		require.EqualValues(t, 1, n.sessions.Load(), "the token is presented only once")
	})
}
