package follow_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

func TestARevisionThatArrivesLateHasAnUnknownTime(t *testing.T) {
	t.Parallel()
	const stall = 600 * time.Millisecond
	source := &fakeSource{clusterID: 1}
	follower := follow.New(source.serve(t), follow.State{Revision: 1, Auth: &follow.Auth{}}, follow.Options{Complete: time.Now()})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var written time.Time
	var revision follow.Record
	errDelivered := errors.New("delivered")
	require.ErrorIs(t, follower.Run(ctx, func(r follow.Record) error {
		if r.Kind == follow.KindRevision {
			revision = r
			return errDelivered
		}
		if written.IsZero() {
			source.change(func() {
				written = time.Now()
				source.history = append(source.history, []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte("a"), ModRevision: 2}}})
				time.Sleep(stall) // the source answers nothing meanwhile
			})
		}
		return nil
	}), errDelivered)
	require.NotZero(t, revision.Earliest)
	require.WithinRange(t, written, revision.Earliest, revision.Time)
}
