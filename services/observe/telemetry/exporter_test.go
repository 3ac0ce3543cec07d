package telemetry_test

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

func TestExportOverTLSWithEachProtocol(t *testing.T) {
	r := &receiver{got: make(chan *collector.ExportTraceServiceRequest, 1)}
	overGRPC := grpc.NewServer()
	collector.RegisterTraceServiceServer(overGRPC, r)
	overHTTP := http.NewServeMux()
	overHTTP.HandleFunc("POST /v1/traces", func(_ http.ResponseWriter, request *http.Request) {
		var export collector.ExportTraceServiceRequest
		if body, err := io.ReadAll(request.Body); err == nil && proto.Unmarshal(body, &export) == nil {
			r.got <- &export
		}
	})
	for protocol, handler := range map[string]http.Handler{"grpc": overGRPC, "http/protobuf": overHTTP} {
		t.Run(protocol, func(t *testing.T) {
			server := httptest.NewUnstartedServer(handler)
			server.EnableHTTP2 = protocol == "grpc"
			server.StartTLS()
			defer server.Close()
			ca := filepath.Join(t.TempDir(), "ca.crt")
			require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", server.URL)
			t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
			t.Setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", ca)

			tel, err := telemetry.Start(t.Context(), telemetry.Config{ServiceName: "holdfast", SampleRatio: 1})
			require.NoError(t, err)
			_, span := tel.TracerProvider().Tracer("test").Start(t.Context(), "put")
			span.End()
			require.NoError(t, tel.Shutdown(t.Context()))
			require.Len(t, r.got, 1)
			require.Equal(t, "put", (<-r.got).GetResourceSpans()[0].GetScopeSpans()[0].GetSpans()[0].GetName())
		})
	}
}
