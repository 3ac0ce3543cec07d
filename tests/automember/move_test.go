package automember

import (
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
)

// leaveSilently stops a member and gives it another peer URL. The old one accepts connections and never answers.
func (m *member) leaveSilently() {
	m.stop(syscall.SIGTERM)
	silent, err := new(net.ListenConfig).Listen(m.t.Context(), "tcp", framework.HostPort(m.t, m.peer))
	require.NoError(m.t, err)
	m.t.Cleanup(func() { _ = silent.Close() })
	m.peer = newMembers(m.t, m.name)[0].peer
}

func TestAMemberLeavesASilentAddressOnlyWithAnUpdate(t *testing.T) {
	t.Parallel()
	all := newMembers(t, "a", "b", "c").found()
	ids, c := all.whole(), all[2]
	c.leaveSilently()
	c.start(all).await("member update")
	holdfast(t, "ctl", "--endpoints", all[0].client, "--command-timeout=1m", "member", "update", fmt.Sprintf("%x", ids["c"]), "--peer-urls", c.peer)
	require.Equal(t, ids, all.whole())
	require.NotContains(t, all[0].output()+all[1].output(), "its peer URLs have changed")
}

func TestAllVotersLeaveSilentAddressesTogether(t *testing.T) {
	t.Parallel()
	all := newMembers(t, "a", "b", "c").found()
	ids := all.whole()
	for _, m := range all {
		m.leaveSilently()
	}
	require.Equal(t, ids, all.start(all).whole())
}
