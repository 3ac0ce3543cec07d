package telemetry_test

import (
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// startWithoutTimer starts tracing that exports only full batches until it is shut down.
func startWithoutTimer(t *testing.T) (*telemetry.Telemetry, *receiver) {
	t.Helper()
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "3600000")
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "0")
	r, address := receive(t)
	tel, err := telemetry.Start(t.Context(), telemetry.Config{ServiceName: "x", OTLPEndpoint: address, SampleRatio: 1})
	require.NoError(t, err)
	return tel, r
}

// endTransactions ends spans that each list 100 keys of 80 bytes, which take over 20 KiB of memory.
func endTransactions(t *testing.T, tel *telemetry.Telemetry, spans int) {
	t.Helper()
	key := trace.WithAttributes(attribute.String("holdfast.key", strings.Repeat("k", 80)))
	for range spans {
		_, span := tel.TracerProvider().Tracer("test").Start(t.Context(), "txn")
		for range 100 {
			span.AddEvent("write", key)
		}
		span.End()
	}
}

// The receiver has gRPC's default limit of 4 MiB, as Jaeger has.
func TestABatchOfLargeSpansFitsTheReceiver(t *testing.T) {
	tel, r := startWithoutTimer(t)
	const spans = 512
	endTransactions(t, tel, spans)
	require.NoError(t, tel.Shutdown(t.Context()))
	received := 0
	for len(r.got) > 0 {
		received += len((<-r.got).ResourceSpans[0].ScopeSpans[0].Spans)
	}
	require.Equal(t, spans, received)
	require.Zero(t, tel.Dropped())
}

func TestLargeSpansTakeLittleOfTheMemoryLimit(t *testing.T) {
	const limitBytes = 64 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limitBytes))
	tel, _ := startWithoutTimer(t)
	const spans = 1000
	endTransactions(t, tel, spans)
	queued := spans - int(tel.Dropped())
	require.NoError(t, tel.Shutdown(t.Context()))
	require.Positive(t, queued)
	require.Less(t, queued*20<<10, limitBytes/8)
}
