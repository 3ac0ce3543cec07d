package telemetry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// newExporter returns the exporter for the configured endpoint, else for the one in the environment, or nil
// if tracing is off. The exporters themselves read the variables for headers and certificates.
func newExporter(ctx context.Context, config Config) (sdk.SpanExporter, error) {
	env := newEnvironment(config)
	switch {
	case env.boolean("OTEL_SDK_DISABLED"):
		return nil, nil
	case config.OTLPEndpoint != "":
		return env.grpcExporter(ctx, config.OTLPEndpoint)
	}
	exporter, err := env.exporter(ctx)
	if err != nil { // the variables may be meant for other programs, so they never stop this one
		env.logger.Warn("tracing is off: the OTEL_EXPORTER_OTLP variables cannot be used", "error", err)
	}
	return exporter, nil
}

func (e environment) exporter(ctx context.Context) (sdk.SpanExporter, error) {
	endpoint, exporters := exporterSetting("ENDPOINT"), cmp.Or(word("OTEL_TRACES_EXPORTER"), "otlp")
	if endpoint == "" || exporters == "none" {
		return nil, nil
	}
	if !slices.Contains(strings.Fields(strings.ReplaceAll(exporters, ",", " ")), "otlp") {
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER is %q, but only otlp is supported", exporters)
	}
	switch protocol := word(exporterVariable("PROTOCOL")); protocol {
	case "", "grpc":
		return e.grpcExporter(ctx, endpoint)
	case "http/protobuf":
		return e.httpExporter(ctx, endpoint)
	default:
		return nil, fmt.Errorf("protocol %q is not supported: use grpc or http/protobuf", protocol)
	}
}

// httpExporter returns an exporter to a URL, whose scheme alone decides about TLS. The SDK would let the
// variable INSECURE override it.
func (e environment) httpExporter(ctx context.Context, endpoint string) (sdk.SpanExporter, error) {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("the endpoint for http/protobuf must start with http:// or https://")
	}
	if variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") == "" {
		u = u.JoinPath("v1/traces")
	}
	options := []otlptracehttp.Option{otlptracehttp.WithEndpointURL(u.String()), otlptracehttp.WithTimeout(e.timeout())}
	if e.gzip() {
		options = append(options, otlptracehttp.WithCompression(otlptracehttp.GzipCompression))
	}
	exporter, err := otlptracehttp.New(ctx, options...)
	if err != nil {
		return nil, err
	}
	return exporter, nil
}

// grpcExporter returns an exporter to "host:port", "http://host:port" or "https://host:port".
func (e environment) grpcExporter(ctx context.Context, endpoint string) (sdk.SpanExporter, error) {
	if strings.ContainsAny(endpoint, "@?") {
		return nil, failure.New(failure.Config, "the OTLP endpoint cannot have credentials or a query: write host:port")
	}
	text := strings.TrimSuffix(endpoint, "/")
	if !strings.Contains(text, "://") {
		text = e.scheme() + "://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.Path != "" || u.Scheme != "https" && (u.Scheme != "http" || u.Port() == "") {
		return nil, failure.New(failure.Config, "the OTLP endpoint "+endpoint+" must be host:port, http://host:port or https://host:port")
	}
	options := []otlptracegrpc.Option{otlptracegrpc.WithEndpointURL(text), otlptracegrpc.WithTimeout(e.timeout())}
	if e.gzip() {
		options = append(options, otlptracegrpc.WithCompressor("gzip"))
	}
	// A simulated process must dial through its host. Only gRPC's own dialer follows HTTPS_PROXY, which
	// never applies to a loopback address.
	if address, err := netip.ParseAddr(u.Hostname()); err == nil && address.IsLoopback() {
		from := host.Current()
		dial := func(ctx context.Context, address string) (net.Conn, error) { return from.Dial(ctx, "tcp", address) }
		options = append(options, otlptracegrpc.WithDialOption(grpc.WithContextDialer(dial)))
	}
	exporter, err := otlptracegrpc.New(ctx, options...)
	if err != nil {
		return nil, failure.Wrap(failure.Config, "cannot export traces to "+endpoint, err)
	}
	return exporter, nil
}

// scheme returns the scheme of a gRPC endpoint that has none. If no variable says anything about TLS, that is
// plaintext, as in etcd, although the specification's default is TLS.
func (e environment) scheme() string {
	if e.boolean(exporterVariable("INSECURE")) {
		return "http"
	}
	for _, setting := range []string{"INSECURE", "CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"} {
		if exporterSetting(setting) != "" {
			return "https"
		}
	}
	if exporterSetting("HEADERS") != "" {
		e.logger.Warn("traces and their headers are sent without TLS: " +
			"start the OTLP endpoint with https://, or with http:// to accept that")
	}
	return "http"
}

// timeout returns the limit for one export, or 0 for none.
func (e environment) timeout() time.Duration {
	return e.milliseconds(exporterVariable("TIMEOUT"), 0, exportTimeout)
}

func (e environment) gzip() bool {
	name := exporterVariable("COMPRESSION")
	if !slices.Contains([]string{"", "none", "gzip"}, word(name)) {
		e.invalid(name, "gzip or none")
	}
	return word(name) == "gzip"
}
