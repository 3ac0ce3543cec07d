package telemetry

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestAQuietClientIsSampledBesideBusyOnes(t *testing.T) {
	const perSecond, seconds = 50, 20
	for _, busyClients := range []int{1, 100, 2000} {
		testutil.Simulate(t, func(t *testing.T) {
			l, sampled := newLimit(perSecond), 0
			for call := range 2000 * seconds {
				time.Sleep(500 * time.Microsecond)
				if l.allow(fmt.Sprint("busy", call%busyClients)) {
					sampled++
				}
				if call > 6000 && call%1000 == 0 { // a login and a put, on a new connection
					for range 2 {
						require.True(t, l.allow(fmt.Sprint("quiet", call)), "call %d of %d clients", call, busyClients)
						sampled++
					}
				}
			}
			require.InDelta(t, perSecond*seconds+perSecond/2, sampled, perSecond/2+1)
		})
	}
}

func TestCallsBelowTheLimitAreAllSampled(t *testing.T) {
	for _, perSecond := range []int{1, 2, 50} {
		testutil.Simulate(t, func(t *testing.T) {
			l := newLimit(perSecond)
			for range (perSecond + 1) / 2 {
				require.True(t, l.allow("client"))
			}
			for range 1000 {
				time.Sleep(time.Second/time.Duration(perSecond) + time.Millisecond)
				require.True(t, l.allow("client"))
			}
		})
	}
}

func TestTheLimitCountsABoundedNumberOfClients(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		l := newLimit(1)
		for client := range 2 * clientsMax {
			l.allow(fmt.Sprint(client))
		}
		require.Len(t, l.current, clientsMax)
	})
}

func TestTheLimitAppliesToTracesThatTheProcessStarts(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		config := Config{SampleRatio: 1}
		sampler, _ := newEnvironment(config).samplers(config, newLimit(1))
		tracer := sdk.NewTracerProvider(sdk.WithSampler(sampler)).Tracer("test")
		ctx, first := tracer.Start(t.Context(), "first")
		_, child := tracer.Start(ctx, "child")
		_, second := tracer.Start(t.Context(), "second")
		require.Equal(t, []bool{true, true, false}, []bool{first.IsRecording(), child.IsRecording(), second.IsRecording()})
	})
}
