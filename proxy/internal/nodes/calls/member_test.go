package calls

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// held is a node that answers every call while its holder has a stream.
type held struct {
	strict
	holder *callHolder
}

func (h *held) transport(bool) (transport, error) {
	_, err := h.holder.Stream()
	return &h.strict, err
}

// `holdfast status` asks a member twice, and the member may return in between.
func TestAskReachesAMemberThatHasJustReturned(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, _ := voted(t)
		running := false
		node := &held{holder: batch.NewHolder(func() (*callStream, error) {
			if !running {
				return nil, syscall.ECONNREFUSED
			}
			return (&dialer{endpoint: "old", config: &c.config}).open()
		})}
		defer node.holder.Close()
		c.nodes.Store("old", node)
		_, err := c.Ask(t.Context(), "old", &Call{})
		require.Equal(t, codes.Unavailable, status.Code(err))

		running = true
		_, err = c.Ask(t.Context(), "old", &Call{})
		require.NoError(t, err)
		require.Len(t, node.got, 1)
	})
}
