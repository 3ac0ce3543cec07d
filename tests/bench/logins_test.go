package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestRetryOverload(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		errs := []error{rpctypes.ErrGRPCTimeout, rpctypes.ErrGRPCRequestTooManyRequests, rpctypes.ErrGRPCPermissionDenied, nil}
		err := retryOverload(func(context.Context) (err error) {
			err, errs = errs[0], errs[1:]
			return err
		})(t.Context())
		require.ErrorIs(t, err, rpctypes.ErrGRPCPermissionDenied, "only overload is retried")

		began := time.Now()
		err = retryOverload(func(context.Context) error { return rpctypes.ErrGRPCTimeout })(t.Context())
		require.ErrorIs(t, err, rpctypes.ErrGRPCTimeout)
		require.Equal(t, waitTimeout+overloadPause, time.Since(began))
	})
}

// Puts that outlast -seconds still count, and so do the logins in the longer interval.
func TestSlowPutsAreMeasured(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const latency = 10 * time.Second
		st := &stage{
			measured: time.Second, meter: &meter{},
			sample: func() (sample, error) { return sample{at: time.Now()}, nil },
		}
		for range stormWriters {
			time.AfterFunc(latency, func() {
				st.meter.count(&st.meter.logins)
				st.meter.record(latency)
			})
		}
		require.NoError(t, untilWritersFinish(t.Context(), st))
		got, err := figures(st.meter, st.spans)
		require.NoError(t, err)
		require.InEpsilon(t, milliseconds(latency), got.P99Ms, 0.05)
		require.InEpsilon(t, stormWriters/latency.Seconds(), got.LoginsPerS, 0.05)
	})
}
