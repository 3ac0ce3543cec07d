package telemetry

import (
	"slices"
	"strings"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// othersMax limits the cached tracers of other processes, which may get a new name at each start.
const othersMax = 256

// others makes the tracers with which a proxy exports the stages that other services have reported to it.
type others struct {
	// options has the queue and the sampler, which all tracers share.
	options []sdk.TracerProviderOption
	// name is the service.name of this process.
	name string

	mu      sync.Mutex
	tracers map[[2]string]trace.Tracer
}

// TracerOf returns a tracer whose spans belong to an instance of another service. Their service.name is that of
// this process with the service in place of "proxy". If that changes nothing, as in a standalone member, they
// have the service as their holdfast.component.
func (o *others) TracerOf(service, instance string) trace.Tracer {
	o.mu.Lock()
	defer o.mu.Unlock()
	key := [2]string{service, instance}
	if tracer := o.tracers[key]; tracer != nil {
		return tracer
	}
	if o.tracers == nil || len(o.tracers) == othersMax {
		o.tracers = map[[2]string]trace.Tracer{}
	}
	name := strings.Replace(o.name, "proxy", service, 1)
	attrs := append(validStrings(resource.Environment().Attributes()),
		attribute.String("service.name", name), attribute.String("service.instance.id", instance))
	if name == o.name {
		attrs = append(attrs, attribute.String("holdfast.component", service))
	}
	options := append(slices.Clone(o.options), sdk.WithResource(resource.NewSchemaless(attrs...)))
	o.tracers[key] = sdk.NewTracerProvider(options...).Tracer("github.com/holdfastdb/holdfast/proxy")
	return o.tracers[key]
}
