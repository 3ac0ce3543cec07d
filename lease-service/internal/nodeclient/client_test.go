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

func newTier() *rig {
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
	for _, e := range r.endpoints {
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

func preferred(t *testing.T, tier *rig) string {
	t.Helper()
	node, err := tier.Node()
	require.NoError(t, err)
	return node.Address
}

func TestLeaderIsAsked(t *testing.T) {
	tier := newTier()
	require.Equal(t, "a:1", preferred(t, tier), "the first endpoint while nothing is known")
	require.NoError(t, tier.heard("a:1", topology(3, 3, "a", "b", "c")))
	require.Equal(t, "c:1", preferred(t, tier))
	require.NoError(t, tier.heard("a:1", topology(2, 1, "a", "b", "c")))
	require.Equal(t, "c:1", preferred(t, tier), "an older term tells nothing")

	node, err := tier.Node()
	require.NoError(t, err)
	tier.Blame(node)
	require.Equal(t, "a:1", preferred(t, tier))
	tier.Blame(node)
	require.Equal(t, "a:1", preferred(t, tier), "blamed once is enough")
	require.NoError(t, tier.heard("a:1", topology(3, 3, "a", "b", "c")))
	require.Equal(t, "a:1", preferred(t, tier), "the hint that misled is no news")
	require.NoError(t, tier.heard("a:1", topology(4, 2, "a", "b")))
	require.Equal(t, "b:1", preferred(t, tier))

	other := topology(9, 1, "x")
	other.ClusterId = 10
	require.ErrorContains(t, tier.heard("a:1", other), "belongs to cluster")
	require.Equal(t, "b:1", preferred(t, tier))
	tier.Pool().Close()
	_, err = tier.Node()
	require.ErrorIs(t, err, ErrNoNode)
}

// The tier follows the members until none is left that it was started with, and asks those no more; a node that has just joined, and
// tells the list as it was once, changes nothing.
func TestMembersAreReplaced(t *testing.T) {
	tier := newTier()
	said := func(at string, me, version uint64, told *consensusv1.Topology) {
		t.Helper()
		told.MemberId, told.MembersVersion = me, version
		require.NoError(t, tier.heard(at, told))
	}
	said("a:1", 1, 0, topology(1, 0))
	require.Equal(t, []string{"a:1", "b:1"}, tier.addresses(), "a node that has not begun knows no members")
	said("a:1", 1, 4, topology(2, 1, "a", "b", "c", "d"))
	said("c:1", 3, 4, topology(2, 1, "a", "b", "c", "d"))
	require.Equal(t, []string{"a:1", "b:1", "c:1", "d:1"}, tier.addresses())
	replaced := topology(3, 3, "", "", "c", "d")
	replaced.Members = replaced.Members[2:]
	said("c:1", 3, 6, replaced)
	require.Equal(t, []string{"c:1", "d:1"}, tier.addresses())
	require.Equal(t, "c:1", preferred(t, tier))
	tier.lost("a:1")
	said("d:1", 4, 1, topology(4, 0, "a"))
	require.Equal(t, []string{"c:1", "d:1"}, tier.addresses(), "a new member replays an old list")
	require.Equal(t, "c:1", preferred(t, tier))
	tier.lost("c:1")
	tier.lost("d:1")
	require.Equal(t, []string{"a:1", "b:1", "c:1", "d:1"}, tier.addresses(), "no stream lives: anything may be true")

	// Whoever is asked is one of them.
	tier = newTier()
	gone := topology(1, 0, "", "", "c")
	gone.Members = gone.Members[2:]
	said("a:1", 1, 1, gone)
	require.Equal(t, "c:1", preferred(t, tier))
}
