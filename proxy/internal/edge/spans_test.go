package edge

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// tracing is on, sends to nobody, and samples no trace that begins here.
func tracing(t *testing.T) Config {
	t.Helper()
	on, err := telemetry.Start(t.Context(), telemetry.Config{ServiceName: "proxy", OTLPEndpoint: "127.0.0.1:1"})
	require.NoError(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Second)
		defer cancel()
		_ = on.Shutdown(ctx) // nobody is there
	})
	return Config{Tracer: on.TracerProvider().Tracer("test"), Roots: on.TracerProvider().(RootSampler)}
}

// A call that is not sampled pays only for its record, which holds its request too. If it has a trace context, it also
// pays for a span that records nothing.
func TestWhatIsNotSampledCostsNextToNothing(t *testing.T) {
	client := metadata.NewIncomingContext(t.Context(), metadata.Pairs("client-api-version", "3.7"))
	unsampled := metadata.NewIncomingContext(t.Context(),
		metadata.Pairs("traceparent", "00-1bf7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"))
	for name, c := range map[string]struct {
		config                     Config
		call, continued, keepalive float64 // allocations at most
	}{
		"off":         {Config{}, 1, 1, 0},
		"not sampled": {tracing(t), 1, notSampledMax + continuedMax, 2},
	} {
		c.config.SlowAfter = time.Hour
		e := New(c.config)
		put := newOperation("etcdserverpb.KV", "Put", true)
		call := func(ctx context.Context) func() {
			return func() {
				r := e.records.arrive(ctx, put)
				e.records.receive(r, nil)
				_, exported := e.records.finish(r, nil)
				require.False(t, exported.IsValid())
			}
		}
		require.LessOrEqual(t, testing.AllocsPerRun(1000, call(client)), c.call, name)
		require.LessOrEqual(t, testing.AllocsPerRun(1000, call(unsampled)), c.continued, name)
		keepalive := e.records.keepAliveTrace(client)
		require.Equal(t, c.config.Tracer == nil, keepalive == nil)
		if keepalive != nil {
			require.LessOrEqual(t, testing.AllocsPerRun(1000, func() { _, _ = keepalive(1) }), c.keepalive, name)
		}
	}
}

const (
	// notSampledMax is the record, and what the SDK takes for a span with a parent and a start time
	// that records nothing.
	notSampledMax = 7
	// continuedMax is what it takes more to read the client's context.
	continuedMax = 6
)
