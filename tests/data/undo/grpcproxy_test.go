package undo

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// grpc-proxy rebuilds each transaction, and drops the fields that it does not know.
func TestAnUndoThroughGRPCProxyKeepsItsLabel(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	member := newStore(t, c)
	proxied := member
	proxied.flags = []string{"--endpoints=" + harness.GRPCProxy(t, c)}
	undoTwice := func(mistake func()) {
		want := member.contents()
		mistake()
		proxied.run(success, "undo", "last", "--yes")
		require.Contains(t, member.run(failed, "undo", "last", "--yes"), "already an undo")
		require.Equal(t, want, member.contents())
	}
	for _, keys := range []int{1, 3, 300} {
		prefix := fmt.Sprintf("/app/%d/", keys)
		member.fill(prefix, keys, 10)
		undoTwice(func() { member.deletePrefix(prefix) })
	}
	undoTwice(func() { member.put("/created", "by mistake") })
}
