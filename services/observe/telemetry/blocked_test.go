package telemetry

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// blockedExporter accepts nothing until it is released, and then fails.
type blockedExporter struct{ released chan struct{} }

func (e blockedExporter) ExportSpans(context.Context, []sdk.ReadOnlySpan) error {
	<-e.released
	return errors.New("receiver is down")
}

func (blockedExporter) Shutdown(context.Context) error { return nil }

func TestBlockedReceiverDropsAndCountsSpans(t *testing.T) {
	exporter := blockedExporter{make(chan struct{})}
	tracing := &Telemetry{exporter: exporter}
	tracing.sdk = tracing.newProvider(Config{SampleRatio: 1}, sdk.AlwaysSample())
	const extra = 100
	for range queueSpansMax + extra {
		_, span := tracing.sdk.Tracer("test").Start(t.Context(), "span")
		span.End()
	}
	require.EqualValues(t, extra, tracing.Dropped())

	close(exporter.released)
	require.NoError(t, tracing.Shutdown(t.Context()))
	require.EqualValues(t, queueSpansMax+extra, tracing.Dropped(), "failed exports count too")
}

func TestClientThatStopsReadingIsDisconnected(t *testing.T) {
	failed := make(chan error, 1)
	server := httptest.NewServer(withWriteTimeout(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for chunk := make([]byte, 1<<20); ; {
			if _, err := w.Write(chunk); err != nil {
				failed <- err
				return
			}
		}
	}), 50*time.Millisecond))
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "GET /metrics HTTP/1.1\r\nHost: test\r\n\r\n")
	require.NoError(t, err)
	require.ErrorIs(t, <-failed, os.ErrDeadlineExceeded)
}
