package fanout

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

func TestAResponseWithoutSampledWritesAllocatesNothingForSpans(t *testing.T) {
	for name, tracer := range map[string]trace.Tracer{"off": nil, "on": noop.Tracer{}} {
		server := &Server{config: Config{Tracer: tracer}}
		require.Zero(t, testing.AllocsPerRun(1000, func() { _ = server.startSpans(t.Context(), 100, nil) }), name)
	}
}
