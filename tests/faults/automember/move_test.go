package automember

import (
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// leaveSilently stops a member and gives it another peer URL. The old one accepts connections and never answers.
func (m *member) leaveSilently() {
	m.stop(syscall.SIGTERM)
	silent, err := host.Current().Listen(new(net.ListenConfig), m.t.Context(), "tcp", framework.HostPort(m.t, m.peer))
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = silent.Close() })
	m.peer = newMembers(m.t, m.name)[0].peer
}

func TestAMemberLeavesASilentAddressOnlyWithAnUpdate(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		ids, c := all.whole(), all[2]
		c.leaveSilently()
		c.start(all).await("member update")
		_, err := pb.NewClusterClient(all[0].conn()).MemberUpdate(bounded(t), &pb.MemberUpdateRequest{ID: ids["c"], PeerURLs: []string{c.peer}})
		require.NoError(t, err)
		require.Equal(t, ids, all.whole())
		require.NotContains(t, all[0].output()+all[1].output(), "its peer URLs have changed")
	})
}

func TestAllVotersLeaveSilentAddressesTogether(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		ids := all.whole()
		for _, m := range all {
			m.leaveSilently()
		}
		require.Equal(t, ids, all.start(all).whole())
	})
}
