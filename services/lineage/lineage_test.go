package lineage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

func TestGuard(t *testing.T) {
	told := func(clusterID, lineage uint64, members int) *consensusv1.Topology {
		return &consensusv1.Topology{ClusterId: clusterID, View: &feedv1.View{Lineage: lineage}, Members: make([]*consensusv1.Member, members)}
	}
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard()
		run := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			return g.Part().Run(ctx)
		}
		require.NoError(t, g.admit(told(1, 0, 0)), "a node that joins says nothing about the lineage")
		require.NoError(t, g.admit(told(1, 5, 1)))
		require.NoError(t, g.admit(told(1, 5, 2)))
		require.NoError(t, g.admit(told(1, 0, 0)))
		require.NoError(t, g.admit(told(2, 9, 1)), "another cluster is not for the guard to judge")
		require.ErrorIs(t, g.admit(told(1, 0, 3)), ErrEarlier)
		require.NoError(t, run())

		for range 3 {
			require.ErrorIs(t, g.admit(told(1, 6, 1)), ErrForced, "it is never admitted")
		}
		require.ErrorIs(t, run(), ErrForced)
	})
}
