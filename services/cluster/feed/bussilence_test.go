package feed

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

func TestTheBusIsSilentOnlyWhileMessagesAreDue(t *testing.T) {
	var silence busSilence
	now := time.Unix(1, 0)
	link := &consensusv1.BusLink{Connected: true}
	state := &cluster.State{Term: 1}
	after := func(seconds int) (silent bool) {
		for range seconds {
			now = now.Add(time.Second)
			silent = silence.check(now, link, state)
		}
		return silent
	}
	require.False(t, after(60), "without a leader")
	state.Leader = 1
	require.False(t, after(5))
	require.True(t, after(1))
	state.Term++
	require.False(t, after(5), "under a new leader")
	require.True(t, after(2))
	link.Received++
	require.False(t, after(1))
	now = now.Add(time.Hour)
	require.False(t, after(1), "after a pause of the process")
	link.Connected = false
	require.False(t, after(60))
}
