package propose_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// An auth change is a command of level 2.
func TestNewCommandWaitsForEveryMember(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		r := &raft{}
		var slowest atomic.Uint32
		slowest.Store(1)
		packer := propose.New(propose.Config{
			Raft: r, Timeout: timeout, Now: func() time.Duration { return 0 },
			UsableLevel: func() feature.Level {
				return feature.Usable(feature.Base, []feature.Level{2, feature.Level(slowest.Load())})
			},
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = packer.Run(ctx) }()
		outcomes := make(chan propose.Outcome, 3)
		submit := func(c *journalv1.Command) {
			packer.Submit(propose.Write{Command: c, Done: func(o propose.Outcome) { outcomes <- o }})
			synctest.Wait()
		}
		newer := &journalv1.Command{Command: &journalv1.Command_Auth{Auth: []byte{0}}}

		submit(newer)
		refused := <-outcomes
		require.True(t, refused.NotProposed)
		require.Equal(t, propose.ErrFeatureLevel, refused.Err)
		require.Empty(t, r.sizes())

		slowest.Store(2)
		submit(put(1))
		submit(newer)
		require.Equal(t, []int{1, 1}, r.sizes())
		require.EqualValues(t, 1, r.entries[0].GetVersion(), "an upgrade alone raises nothing")
		require.EqualValues(t, 2, r.entries[1].GetVersion())
	})
}
