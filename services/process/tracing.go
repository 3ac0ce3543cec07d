package process

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/pflag"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// etcdTracing holds etcd's tracing flags. Holdfast's own flags take precedence over them.
type etcdTracing struct {
	enabled                    bool
	address, service, instance string
	perMillion                 int
}

func (t *etcdTracing) declare(set *config.Set) {
	set.Group("Tracing, with etcd's flags", func(f *pflag.FlagSet) {
		f.BoolVar(&t.enabled, "enable-distributed-tracing", false, "Export traces as the --distributed-tracing flags say.")
		f.StringVar(&t.address, "distributed-tracing-address", "localhost:4317", "host:port of an OTLP/gRPC trace receiver.")
		f.StringVar(&t.service, "distributed-tracing-service-name", "etcd", "Service name in traces.")
		f.StringVar(&t.instance, "distributed-tracing-instance-id", "", "Instance ID in traces. Defaults to --name.")
		f.IntVar(&t.perMillion, "distributed-tracing-sampling-rate", 0, "New traces to record per million.")
	})
}

// apply completes cfg if etcd's flags enable tracing.
func (t *etcdTracing) apply(cfg *telemetry.Config) error {
	const million = 1_000_000
	switch {
	case !t.enabled:
		return nil
	case t.perMillion < 0 || t.perMillion > million:
		return failure.New(failure.Config, fmt.Sprintf("--distributed-tracing-sampling-rate is %d: it must be from 0 to %d", t.perMillion, million))
	case !cfg.FixedRatio:
		cfg.SampleRatio, cfg.FixedRatio = float64(t.perMillion)/million, true
	}
	cfg.OTLPEndpoint, cfg.InstanceID = cmp.Or(cfg.OTLPEndpoint, t.address), cmp.Or(t.instance, cfg.InstanceID)
	cfg.ServiceName, cfg.FixedName = cmp.Or(t.service, cfg.ServiceName), true
	return nil
}

// Tracers returns a tracer provider, or nil if tracing is off. component names one service of a
// composite program and is empty otherwise.
func (p *Process) Tracers(ctx context.Context, component string) (trace.TracerProvider, error) {
	flags := p.program.Flags
	cfg := telemetry.Config{
		ServiceName: p.program.Name, Component: component, InstanceID: *flags.Name,
		OTLPEndpoint: *flags.OTLPEndpoint, SampleRatio: 1, Logger: p.Logger,
	}
	if p.program.Embedded {
		cfg.Logger = nil
	}
	if flags.SampleRatio != nil {
		cfg.SampleRatio, cfg.FixedRatio = *flags.SampleRatio, p.flags.Flags().Changed("otlp-sample-ratio")
	}
	if err := p.tracing.apply(&cfg); err != nil {
		return nil, err
	}
	if flag := p.flags.Flags().Lookup("otlp-sample-limit"); flag != nil {
		cfg.SampleLimit = flag.Value.(*sampleLimit).resolve(cfg.FixedRatio)
	}
	tracing, err := telemetry.Start(ctx, cfg)
	if err != nil || !tracing.Enabled() {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tracings = append(p.tracings, tracing)
	return tracing.TracerProvider(), nil
}

func (p *Process) droppedSpans() (sum float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, tracing := range p.tracings {
		sum += float64(tracing.Dropped())
	}
	return sum
}
