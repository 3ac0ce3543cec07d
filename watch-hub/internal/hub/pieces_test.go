package hub_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// However many registrations come and go at a time, changes are matched between two steps of bounded size.
func TestManyRegistrationsInPieces(t *testing.T) {
	const count, piece = 500, 50
	limits := hub.DefaultLimits()
	limits.StepRegistrations = piece
	core := hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1 << 20, Limits: limits, Follower: window.DefaultLimits()})
	cluster := newCluster()
	write := func() {
		cluster.write("k")
		core.Receive(cluster.message(1, 1, cluster.head()-1, cluster.head()))
	}
	write()
	proxies, watches := map[uint64]*proxyModel{}, []*watchModel{}
	for id := range uint64(2) {
		proxies[id] = newProxyModel(egress.DefaultLimits())
		core.Open(id, proxies[id].queue)
	}
	register := func(proxy uint64) {
		w := &watchModel{reg: &watchv1.Registration{Id: uint64(len(watches) + 1), Key: []byte("k"), NextRevision: 1}}
		watches = append(watches, w)
		proxies[proxy].register(w)
		core.Register(proxy, w.reg)
	}
	// steps works until there is nothing more to do, with a change between two steps, and gives their number.
	steps := func() (n int) {
		for more := true; more; n++ {
			before := core.Stats().Live
			more = core.Work()
			require.InDelta(t, before, core.Stats().Live, piece)
			if n < 2*count/piece {
				write()
			}
		}
		return n
	}
	register(1)
	steps()
	for range count {
		register(0)
	}
	require.GreaterOrEqual(t, steps(), count/piece)
	require.Equal(t, count+1, core.Stats().Live)
	for id, p := range proxies {
		for took := true; took; took, _ = p.take() {
		}
		require.Empty(t, p.broken, "proxy %d", id)
	}
	for _, w := range watches {
		require.Len(t, w.got, int(cluster.head()), fmt.Sprint(w.reg))
	}

	core.Close(0)
	require.Equal(t, 1, core.Stats().Registrations)
	require.Equal(t, count+1, core.Stats().Live, "the others are still to be removed")
	require.GreaterOrEqual(t, steps(), count/piece)
	require.Equal(t, 1, core.Stats().Live)
	for took := true; took; took, _ = proxies[1].take() {
	}
	require.Len(t, watches[0].got, int(cluster.head()))
}
