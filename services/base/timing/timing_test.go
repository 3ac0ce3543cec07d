package timing_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

func TestModel(t *testing.T) {
	for name, test := range map[string]struct {
		heartbeatMs, electionMs uint
		unit, request           time.Duration
	}{
		"unknown":        {0, 0, time.Second, 7 * time.Second},
		"default":        {100, 1000, time.Second, 7 * time.Second},
		"fast elections": {10, 100, time.Second, 5200 * time.Millisecond},
		"slow elections": {100, 5000, 5 * time.Second, 15 * time.Second},
		"slow heartbeat": {500, 2500, 5 * time.Second, 10 * time.Second},
		"longest":        {10_000, 50_000, 100 * time.Second, 105 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			model := timing.OfMilliseconds(test.heartbeatMs, test.electionMs)
			require.Equal(t, test.unit, model.Of(timing.T))
			require.Equal(t, test.unit*15/100, model.Of(timing.T*15/100))
			require.Equal(t, 3600*test.unit, model.Of(3600*timing.T))
			require.Equal(t, test.request, model.Request())
		})
	}
}

func TestRoundTripCountsOnlyIfTheSettingsAreTooShort(t *testing.T) {
	far := timing.Model{RoundTrip: 300 * time.Millisecond}
	require.Equal(t, 1500*time.Millisecond, timing.OfMilliseconds[uint](100, 1000).Max(far).Of(timing.T))
	require.Equal(t, 3*time.Second, timing.OfMilliseconds[uint](300, 3000).Max(far).Of(timing.T))
}
