package automember

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

func TestCallersPreventABootstrap(t *testing.T) {
	n := &Newcomer{Name: "a", DirID: 1, Listed: three(), Callers: Callers{{"r"}}, JoinStatePath: "member/ticket"}
	round := func(r Report) Step {
		reports := Reports{"a": empty(1), "b": empty(2), "c": empty(3), "r": r}
		reports["a"].Empty = true
		n.Callers = n.Callers.WithoutEmpty(reports)
		return n.Decide(reports, true)
	}
	for range 2 {
		require.Regexp(t, "does not answer and may have data.*delete member/ticket", round(Report{Refused: true}).Wait)
	}
	require.Contains(t, round(Report{InspectResponse: &peerv1.InspectResponse{Ticket: 9}}).Wait, "has data but is not running")
	require.Contains(t, round(running(9)).Wait, "--force-new-cluster", "the leader that it names is wiped")
	forced := running(9)
	forced.LeaderUrls = []string{"r"}
	require.NotNil(t, round(forced).Leader)

	require.Nil(t, round(Report{InspectResponse: &peerv1.InspectResponse{Ticket: 9, Empty: true}}).Founders)
	require.NotNil(t, round(Report{}).Founders, "a wiped caller is forgotten")
}

func TestCallersAreBounded(t *testing.T) {
	var callers Callers
	var urls []string
	for i := range 100 {
		urls = append(urls, fmt.Sprint(100-i), strings.Repeat("0", urlBytesMax+1))
		callers, _ = callers.With(urls)
	}
	require.Len(t, callers, callersMax)
	for _, kept := range callers {
		require.LessOrEqual(t, len(kept), callerURLsMax)
		require.LessOrEqual(t, len(strings.Join(kept, "")), urlBytesMax)
	}
	_, added := Callers{{"a", "b"}}.With([]string{"b", "a"})
	require.False(t, added)
}

func TestAListedLeaderPrecedesACaller(t *testing.T) {
	other := running(9)
	other.Generation = 5
	reports := Reports{"a": running(1), "b": {}, "r": other}
	require.Equal(t, Reports{"a": reports["a"]}, reports.Preferring([]string{"a"}))
	require.Equal(t, reports, reports.Preferring([]string{"b"}))
}
