// Package telemetry exports a process's traces over OTLP and its metrics to Prometheus. It is the
// only package that imports the OpenTelemetry SDK; other packages use the API
// (go.opentelemetry.io/otel/trace) with the TracerProvider passed to them. It sets no global state
// except the SDK's error handler and logger, and whether metrics have exemplars.
//
// Without an endpoint, the provider is a no-op: no spans are created and IsRecording returns false,
// so attributes guarded by IsRecording cost nothing.
//
// The sampling decision is made once, where a request enters the system, and propagates with the
// W3C trace context: in gRPC metadata (Outgoing, Incoming), in bus headers (Inject, Extract) and,
// for the calls in a batch, as 25 bytes (EncodeSpanContext). Unless the ratio is 0, a span that is
// started with the attribute holdfast.kept is sampled whatever that decision was.
package telemetry
