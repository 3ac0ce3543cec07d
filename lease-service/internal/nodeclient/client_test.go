package nodeclient

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// idle is a connection that nobody calls.
type idle struct{ grpc.ClientConnInterface }

func (idle) Close() error { return nil }

// rig feeds reports to a Client as its Client would.
type rig struct {
	*Client
	state *cluster.State
}

func newRig() *rig {
	r := &rig{Client: New(cluster.Config{
		Endpoints: []string{"http://a:1", "http://b:1"}, Dial: func(string) (cluster.Conn, error) { return idle{}, nil },
		Log: slog.New(slog.DiscardHandler),
	})}
	r.state, _ = r.State()
	return r
}

func (r *rig) heard(address string, report *consensusv1.Topology) (err error) {
	r.state, err = r.state.Joined(address, report)
	r.follow(r.state)
	return err
}

func (r *rig) lost(address string) {
	r.state = r.state.Lost(address, nil)
	r.follow(r.state)
}

func (r *rig) addresses() (all []string) {
	for _, e := range r.state.Endpoints {
		all = append(all, e.Address)
	}
	return all
}

func topology(term, leader uint64, members ...string) *consensusv1.Topology {
	t := &consensusv1.Topology{ClusterId: 9, Term: term, Leader: leader}
	for i, host := range members {
		t.Members = append(t.Members, &consensusv1.Member{Id: uint64(i + 1), PeerUrls: []string{"http://" + host + ":1"}})
	}
	return t
}

func preferred(t *testing.T, nodes *rig) string {
	t.Helper()
	node, err := nodes.Node()
	require.NoError(t, err)
	return node.Address
}

func TestLeaderIsAsked(t *testing.T) {
	nodes := newRig()
	require.Equal(t, "a:1", preferred(t, nodes), "the first endpoint while nothing is known")
	require.NoError(t, nodes.heard("a:1", topology(3, 3, "a", "b", "c")))
	require.Equal(t, "c:1", preferred(t, nodes))
	require.NoError(t, nodes.heard("a:1", topology(2, 1, "a", "b", "c")))
	require.Equal(t, "c:1", preferred(t, nodes), "an older term is ignored")

	node, err := nodes.Node()
	require.NoError(t, err)
	nodes.Blame(node)
	require.Equal(t, "a:1", preferred(t, nodes))
	nodes.Blame(node)
	require.Equal(t, "a:1", preferred(t, nodes), "blamed once is enough")
	require.NoError(t, nodes.heard("a:1", topology(3, 3, "a", "b", "c")))
	require.Equal(t, "a:1", preferred(t, nodes), "the hint that misled is no news")
	require.NoError(t, nodes.heard("a:1", topology(4, 2, "a", "b")))
	require.Equal(t, "b:1", preferred(t, nodes))

	other := topology(9, 1, "x")
	other.ClusterId = 10
	require.ErrorContains(t, nodes.heard("a:1", other), "belongs to cluster")
	require.Equal(t, "b:1", preferred(t, nodes))
	nodes.Pool().Close()
	_, err = nodes.Node()
	require.ErrorIs(t, err, ErrNoNode)
}

// Among far members, a round through the others takes so long that the leader removes the instance.
func TestAFailedCallDoesNotLeadAwayFromALeaderThatAnswers(t *testing.T) {
	nodes := newRig()
	fail := func() { nodes.Blame(Node{Address: preferred(t, nodes)}) }
	report := topology(3, 1, "a", "b", "c", "d")
	require.NoError(t, nodes.heard("a:1", report))
	require.NoError(t, nodes.heard("b:1", report))
	fail()
	require.Equal(t, "a:1", preferred(t, nodes))

	nodes.lost("a:1")
	fail()
	require.Equal(t, "b:1", preferred(t, nodes))
	require.NoError(t, nodes.heard("a:1", report))
	fail()
	require.Equal(t, "a:1", preferred(t, nodes))
}

// The client follows membership changes until none of its initial members is left, and stops
// calling those. An outdated list from a node that has just joined changes nothing.
func TestMembersAreReplaced(t *testing.T) {
	nodes := newRig()
	report := func(at string, me, version uint64, reported *consensusv1.Topology) {
		t.Helper()
		reported.MemberId, reported.MembersVersion = me, version
		require.NoError(t, nodes.heard(at, reported))
	}
	report("a:1", 1, 0, topology(1, 0))
	require.Equal(t, []string{"a:1", "b:1"}, nodes.addresses(), "a node that has not begun knows no members")
	report("a:1", 1, 4, topology(2, 1, "a", "b", "c", "d"))
	report("c:1", 3, 4, topology(2, 1, "a", "b", "c", "d"))
	require.Equal(t, []string{"a:1", "b:1", "c:1", "d:1"}, nodes.addresses())
	replaced := topology(3, 3, "", "", "c", "d")
	replaced.Members = replaced.Members[2:]
	report("c:1", 3, 6, replaced)
	require.Equal(t, []string{"c:1", "d:1"}, nodes.addresses())
	require.Equal(t, "c:1", preferred(t, nodes))
	nodes.lost("a:1")
	report("d:1", 4, 1, topology(4, 0, "a"))
	require.Equal(t, []string{"c:1", "d:1"}, nodes.addresses(), "a new member replays an old list")
	require.Equal(t, "c:1", preferred(t, nodes))
	nodes.lost("c:1")
	nodes.lost("d:1")
	require.Equal(t, []string{"a:1", "b:1", "c:1", "d:1"}, nodes.addresses(), "no stream lives: anything may be true")

	// The preferred node is one of the remaining members.
	nodes = newRig()
	gone := topology(1, 0, "", "", "c")
	gone.Members = gone.Members[2:]
	report("a:1", 1, 1, gone)
	require.Equal(t, "c:1", preferred(t, nodes))
}
