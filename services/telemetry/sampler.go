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
}

// SamplesRoot reports whether a span that starts a trace with this ID would be sampled.
func (p provider) SamplesRoot(id trace.TraceID) bool {
	result := p.roots.ShouldSample(sdk.SamplingParameters{ParentContext: context.Background(), TraceID: id})
	return result.Decision == sdk.RecordAndSample
}

// samplers returns the sampler of the flag or of OTEL_TRACES_SAMPLER, and its part for spans without a parent.
func (e environment) samplers(config Config) (sampler, roots sdk.Sampler) {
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
