package telemetry

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// keptKey is the attribute with which a span is started after the fact, for a slow or failed call.
const keptKey = "holdfast.kept"

// provider is a tracer provider that reports its sampling decision in advance. A proxy looks for that method,
// because even a span that is not sampled would cost it several percent of a call's CPU time.
type provider struct {
	*sdk.TracerProvider
	*others
	roots sdk.Sampler
	limit *limit
}

// SamplesRoot reports whether a span that starts a trace with this ID is within the ratio.
func (p provider) SamplesRoot(id trace.TraceID) bool {
	result := p.roots.ShouldSample(sdk.SamplingParameters{ParentContext: context.Background(), TraceID: id})
	return result.Decision == sdk.RecordAndSample
}

// SamplesCall decides whether a call of the client starts a trace with this ID, and counts it against the limit. The
// caller must then start the span with a parent that has only that ID.
func (p provider) SamplesCall(id trace.TraceID, client string) bool {
	return p.SamplesRoot(id) && p.limit.allow(client)
}

// samplers returns the sampler of the flag or of OTEL_TRACES_SAMPLER, and its ratio for spans without a parent. The
// limit may be nil.
func (e environment) samplers(config Config, limit *limit) (sampler, roots sdk.Sampler) {
	const name = "OTEL_TRACES_SAMPLER"
	ratio := config.SampleRatio
	kind, parentBased := strings.CutPrefix(word(name), "parentbased_")
	switch {
	case config.FixedRatio, kind == "":
		parentBased = true
	case kind == "always_on":
		ratio = 1
	case kind == "always_off":
		ratio = 0
	case kind == "traceidratio":
		ratio = e.samplerRatio()
	default:
		e.invalid(name, "always_on, always_off or traceidratio, with or without the prefix parentbased_")
		parentBased = true
	}
	roots = sdk.TraceIDRatioBased(ratio)
	sampler = roots
	if limit != nil {
		sampler = limited{roots, limit}
	}
	if parentBased {
		sampler = sdk.ParentBased(sampler)
	}
	if ratio == 0 {
		return sampler, roots
	}
	return keeping{sampler}, roots
}

func (e environment) samplerRatio() float64 {
	const name = "OTEL_TRACES_SAMPLER_ARG"
	ratio, err := strconv.ParseFloat(cmp.Or(variable(name), "1"), 64)
	if err == nil && ratio >= 0 && ratio <= 1 {
		return ratio
	}
	e.invalid(name, "a number from 0 to 1")
	return 1
}

// keeping is a sampler that also accepts the spans with keptKey, and their children.
type keeping struct{ sdk.Sampler }

// ShouldSample implements sdk.Sampler.
func (k keeping) ShouldSample(p sdk.SamplingParameters) sdk.SamplingResult {
	parent := trace.SpanContextFromContext(p.ParentContext)
	kept := slices.ContainsFunc(p.Attributes, func(a attribute.KeyValue) bool { return a.Key == keptKey })
	if kept || parent.IsSampled() && !parent.IsRemote() {
		return sdk.SamplingResult{Decision: sdk.RecordAndSample, Tracestate: parent.TraceState()}
	}
	return k.Sampler.ShouldSample(p)
}
