package stage

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestLongestAddsUpOwnTimeAndSkipsWhatWasNotNeeded(t *testing.T) {
	call := Stage{Name: Handle, Start: 1, End: 100, Children: []Stage{
		{Name: Ack, Member: 3, Start: 1, End: 100, Unneeded: true},
		{Name: LeaderWait, Start: 1, End: 21},
		{Name: Attempt, Member: 1, Start: 21, End: 80, Children: []Stage{{Name: Fsync, Member: 1, Start: 30, End: 65}}},
		{Name: LeaderWait, Start: 80, End: 100},
	}}
	longest, took := call.Longest()
	require.Equal(t, LeaderWait, longest.Name)
	require.EqualValues(t, 40, took)
}

func TestANodesStagesArePlacedWithoutItsClock(t *testing.T) {
	const clock = 1 << 50
	inNode := Stage{
		Name: Handle, Member: 7, Start: clock, End: clock + 60, Children: []Stage{{Name: Fsync, Start: clock + 10}},
	}
	inNode = inNode.Settled()
	require.Equal(t, []Stage{
		{Name: Transit, Member: 7, Start: 100, End: 120},
		{Name: Handle, Service: NodeService, Member: 7, Start: 120, End: 180, Children: []Stage{
			{Name: Fsync, Service: NodeService, Member: 7, Start: 130, End: 180},
		}},
		{Name: Transit, Member: 7, Start: 180, End: 200},
	}, Decode(inNode.Encode(), 100, 200))
	require.Empty(t, Decode(nil, 100, 200), "an older node sends none")
}

func TestLateStagesAreCutToTheirParent(t *testing.T) {
	attempt := Stage{Name: Attempt, Start: 10, End: 20, Inner: &Record{}}
	attempt.Inner.Add(Stage{Name: Fsync, Start: 5, End: 25}, Stage{Name: Transit, Start: 25, End: 30})
	require.Equal(t, []Stage{{Name: Fsync, Start: 10, End: 20}}, attempt.Settled().Children)
}

func TestARecordIsBoundedAndLosesNoTime(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r := &Record{Context: t.Context()}
		for range 1000 {
			for _, name := range []string{Send, Backoff, Backoff} {
				end := Begin(r, Stage{Name: name})
				time.Sleep(time.Millisecond)
				end()
			}
		}
		require.Len(t, r.Stages(), stagesMax)
		sums := map[string]time.Duration{}
		for _, s := range r.Stages() {
			sums[s.Name] += s.Duration()
		}
		require.Equal(t, map[string]time.Duration{Send: time.Second, Backoff: 2 * time.Second}, sums)
	})
}

func TestServerFault(t *testing.T) {
	for _, err := range []error{
		nil, rpctypes.ErrGRPCLeaseNotFound, rpctypes.ErrLeaseNotFound, rpctypes.ErrGRPCCompacted, context.Canceled,
		errors.New("election: no leader"),
	} {
		require.False(t, ServerFault(err), err)
	}
	for _, err := range []error{
		rpctypes.ErrGRPCTimeout, rpctypes.ErrNoLeader, rpctypes.ErrGRPCNoSpace, memory.ErrRefused,
	} {
		require.True(t, ServerFault(err), err)
	}
}
