package telemetry

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfastdb/holdfast/services/failure"
)

// newExporter returns the exporter for the configured endpoint, else for the one in the environment, or nil
// if tracing is off. The exporters themselves read the variables for headers, certificates and compression.
func newExporter(ctx context.Context, config Config) (sdk.SpanExporter, error) {
	switch {
	case strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true"):
		return nil, nil
	case config.OTLPEndpoint != "":
		return grpcExporter(ctx, config.OTLPEndpoint)
	}
	exporter, err := environmentExporter(ctx)
	if err != nil && config.Logger != nil { // the variables may be meant for other programs, so they never stop this one
		config.Logger.Warn("tracing is off: the OTEL_EXPORTER_OTLP variables cannot be used", "error", err)
	}
	return exporter, nil
}

func environmentExporter(ctx context.Context) (sdk.SpanExporter, error) {
	setting := func(name string) string {
		return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
	}
	endpoint, exporters := setting("ENDPOINT"), cmp.Or(os.Getenv("OTEL_TRACES_EXPORTER"), "otlp")
	if endpoint == "" || !strings.Contains(strings.ToLower(exporters), "otlp") {
		return nil, nil
	}
	switch protocol := strings.ToLower(setting("PROTOCOL")); protocol {
	case "", "grpc":
		return grpcExporter(ctx, endpoint)
	case "http/protobuf":
		exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithTimeout(exportTimeout))
		if err != nil {
			return nil, err
		}
		return exporter, nil
	default:
		return nil, fmt.Errorf("protocol %q is not supported: use grpc or http/protobuf", protocol)
	}
}

// grpcExporter returns an exporter to "host:port", "http://host:port" or "https://host:port".
func grpcExporter(ctx context.Context, endpoint string) (sdk.SpanExporter, error) {
	if strings.ContainsAny(endpoint, "@?") {
		return nil, failure.New(failure.Config, "the OTLP endpoint cannot have credentials or a query: write host:port")
	}
	text := strings.TrimSuffix(endpoint, "/")
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	if u, err := url.Parse(text); err != nil || u.Hostname() == "" || u.Path != "" || u.Scheme != "https" && (u.Scheme != "http" || u.Port() == "") {
		return nil, failure.New(failure.Config, "the OTLP endpoint "+endpoint+" must be host:port, http://host:port or https://host:port")
	}
	exporter, err := otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(text), otlptracegrpc.WithTimeout(exportTimeout))
	if err != nil {
		return nil, failure.Wrap(failure.Config, "cannot export traces to "+endpoint, err)
	}
	return exporter, nil
}
