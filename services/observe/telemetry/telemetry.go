package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/version"
)

// Config identifies the process and configures trace export.
type Config struct {
	// ServiceName is the service.name attribute: the name of the service's directory, or "holdfast"
	// in standalone mode.
	ServiceName string
	// Component is the optional holdfast.component attribute, which names one component in
	// standalone mode.
	Component string
	// InstanceID is the optional service.instance.id attribute, such as the member's name.
	InstanceID string
	// OTLPEndpoint is the "host:port", "http://host:port" or "https://host:port" of an OTLP gRPC
	// receiver. If empty, the OTEL_EXPORTER_OTLP variables apply; without them tracing is disabled.
	OTLPEndpoint string
	// SampleRatio is the fraction, from 0 to 1, of traces started by this process that are sampled.
	// A trace started by a caller follows the caller's decision.
	SampleRatio float64
	// SampleLimit is the most traces that are started each second within SampleRatio, or 0 for no limit. It does not
	// apply to those that a caller has sampled, or that are kept because a call was slow or failed.
	SampleLimit uint32
	// FixedName and FixedRatio give ServiceName and SampleRatio precedence over OTEL_SERVICE_NAME and
	// OTEL_TRACES_SAMPLER.
	FixedName, FixedRatio bool
	// Logger receives the SDK's errors, mainly failed exports, at most once every 30 seconds. The
	// SDK's error handler is global, so the last Start with a Logger wins. If nil, the handler is
	// unchanged.
	Logger *slog.Logger
}

// The defaults of the exporter's limits. Spans are dropped when the queue is full, because tracing must
// never slow down a request.
const (
	queueSpansMax = 8192
	batchDelay    = time.Second
	exportTimeout = 5 * time.Second
)

// complaintEvery is the minimum interval between logged SDK errors. While the receiver is down,
// every batch fails.
const complaintEvery = 30 * time.Second

// Telemetry manages the tracing of a process. Create one with Start.
type Telemetry struct {
	provider trace.TracerProvider
	sdk      *sdk.TracerProvider // nil while tracing is off
	exporter sdk.SpanExporter
	spans    spanCounts
	others   *others
}

// Start sets up tracing without waiting for the receiver, which may be unavailable at any time. An
// invalid endpoint or ratio is an error of kind failure.Config; the ratio is validated even if
// tracing is disabled. Call Shutdown or End before exiting.
func Start(ctx context.Context, config Config) (*Telemetry, error) {
	if !(config.SampleRatio >= 0 && config.SampleRatio <= 1) { // also rejects NaN
		return nil, failure.New(failure.Config, fmt.Sprintf("the sample ratio %v must be between 0 and 1", config.SampleRatio))
	}
	if config.Logger != nil {
		otel.SetLogger(logr.New(sdkLog{config.Logger}))
	}
	exporter, err := newExporter(ctx, config)
	switch {
	case err != nil:
		return nil, err
	case exporter == nil:
		return &Telemetry{provider: noop.NewTracerProvider()}, nil
	}
	if config.Logger != nil {
		complaints := rate.Sometimes{Interval: complaintEvery}
		otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { // the default writes plain text to stderr
			complaints.Do(func() { config.Logger.Warn("tracing", "error", err) })
		}))
	}
	t := &Telemetry{exporter: exporter}
	limit := newLimit(int(config.SampleLimit))
	sampler, roots := newEnvironment(config).samplers(config, limit)
	t.sdk = t.newProvider(config, sampler)
	t.provider = provider{t.sdk, t.others, roots, limit}
	hasExemplars.Store(true)
	return t, nil
}

// newProvider returns the provider of this process, and lets t.others share its queue and sampler.
func (t *Telemetry) newProvider(config Config, sampler sdk.Sampler) *sdk.TracerProvider {
	self := newResource(config)
	name, _ := self.Set().Value("service.name")
	queue := newSpanQueue(t.exporter, &t.spans, newEnvironment(config))
	shared := []sdk.TracerProviderOption{sdk.WithSpanProcessor(queue), sdk.WithSampler(sampler)}
	t.others = &others{options: shared, name: name.AsString()}
	return sdk.NewTracerProvider(append(shared, sdk.WithResource(self))...)
}

func newResource(config Config) *resource.Resource {
	attrs := append(attributes(config), resource.Environment().Attributes()...) // for a repeated key, the last value wins
	if config.FixedName {
		attrs = append(attrs, attribute.String("service.name", config.ServiceName))
	}
	return resource.NewSchemaless(validStrings(attrs)...)
}

// validStrings makes the values valid UTF-8 and returns attrs. One invalid string would make every export fail.
func validStrings(attrs []attribute.KeyValue) []attribute.KeyValue {
	for i, a := range attrs {
		attrs[i] = a.Key.String(strings.ToValidUTF8(a.Value.AsString(), "?"))
	}
	return attrs
}

func attributes(config Config) []attribute.KeyValue {
	list := []attribute.KeyValue{
		attribute.String("service.name", config.ServiceName),
		attribute.String("service.version", version.Holdfast),
	}
	if config.Component != "" {
		list = append(list, attribute.String("holdfast.component", config.Component))
	}
	if config.InstanceID != "" {
		list = append(list, attribute.String("service.instance.id", config.InstanceID))
	}
	return list
}

// TracerProvider returns the provider of tracers. It is never nil.
func (t *Telemetry) TracerProvider() trace.TracerProvider { return t.provider }

// Enabled reports whether traces are exported.
func (t *Telemetry) Enabled() bool { return t.sdk != nil }

// Dropped returns the number of sampled spans that were lost because the receiver was slow or down.
func (t *Telemetry) Dropped() uint64 { return t.spans.dropped.Load() }

// Flush exports the queued spans, giving up when ctx ends.
func (t *Telemetry) Flush(ctx context.Context) error {
	if t.sdk == nil {
		return nil
	}
	return t.sdk.ForceFlush(ctx)
}

// endTimeout is the timeout of End.
const endTimeout = 2 * time.Second

// End calls Shutdown with a short timeout, even if ctx has already ended. Use it at process exit.
// It logs a failure instead of returning it, because an unreachable receiver must not fail the
// process.
func (t *Telemetry) End(ctx context.Context, logger *slog.Logger) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTimeout)
	defer cancel()
	if err := t.Shutdown(ctx); err != nil {
		logger.Warn("cannot flush traces at shutdown", "error", err)
	}
}

// Shutdown exports the queued spans and stops tracing, giving up when ctx ends. Spans that have not
// been exported by then, or that end later, are lost.
func (t *Telemetry) Shutdown(ctx context.Context) error {
	if t.sdk == nil {
		return nil
	}
	// The provider waits for an export in flight. If ctx has ended, shutting down the exporter
	// aborts that export.
	return errors.Join(t.sdk.Shutdown(ctx), t.exporter.Shutdown(ctx))
}
