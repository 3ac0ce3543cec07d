package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/network/peerauth"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// A name resolves to an old address at first. The process that has it now keeps the connection open.
func TestConnectionToAnotherProcessIsReplaced(t *testing.T) {
	for name, wrong := range map[string]*consensusv1.Topology{
		"member":  report(1, 2, 1, 1, "a", "b"),
		"cluster": {ClusterId: 10},
		"service": nil,
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				nodes := &fakeNodes{}
				nodes.add("a:1", report(1, 2, 1, 1, "a", "b"))
				if wrong != nil {
					nodes.add("b:1", wrong)
				}
				c, _, _ := start(t, Config{Endpoints: []string{"a:1"}, Dial: func(address string) (Conn, error) {
					if _, ok := nodes.Load(address); !ok {
						return directConn{inprocess.New(address)}, nil
					}
					return nodes.dial(address)
				}})
				time.Sleep(2 * backoffMax)
				state, _ := c.State()
				require.ErrorContains(t, state.LeaderErr(), `leader "b" at b:1 is unreachable`)

				nodes.add("b:1", report(2, 2, 1, 1, "a", "b"))
				time.Sleep(2 * backoffMax)
				state, _ = c.State()
				require.EqualValues(t, 2, state.Reports["b:1"].GetMemberId())
			})
		})
	}
}

// A member's token is valid only at that member, so the wrong one refuses the caller before it says who it is.
func TestConnectionThatRefusesTheProofIsReplaced(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := &fakeNodes{}
		nodes.add("a:1", report(1, 2, 1, 1, "a", "b"))
		c, _, _ := start(t, Config{Endpoints: []string{"a:1"}, Dial: func(address string) (Conn, error) {
			if _, ok := nodes.Load(address); ok {
				return nodes.dial(address)
			}
			wrong := inprocess.New(address)
			consensusv1.RegisterConsensusServer(wrong, refusingNode{})
			return directConn{wrong}, nil
		}})
		time.Sleep(2 * backoffMax)
		state, _ := c.State()
		require.ErrorContains(t, state.LeaderErr(), "has not proved")

		nodes.add("b:1", report(2, 2, 1, 1, "a", "b"))
		time.Sleep(2 * backoffMax)
		state, _ = c.State()
		require.NoError(t, state.LeaderErr())
	})
}

type refusingNode struct {
	consensusv1.UnimplementedConsensusServer
}

func (refusingNode) Join(consensusv1.Consensus_JoinServer) error { return peerauth.ErrUnproven }
