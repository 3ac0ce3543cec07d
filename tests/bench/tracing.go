package main

import (
	"context"
	"net"
	"slices"

	collectorv1 "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// tracingRows measure the cost of tracing. The builds of -against run them without tracing.
func tracingRows() []row {
	const about = ", with tracing at a sample ratio of 0.01"
	ratio := func(string) []string { return []string{"--otlp-sample-ratio=0.01"} }
	rows := []row{
		{
			name: "put-traced", base: "put-1000", about: "put-1000" + about, clients: 1000, connections: 100,
			load: closedLoop(putAnyKey), proxyArgs: ratio, traced: true, oursOnly: true, threeOnly: true,
		},
		{
			name: "range-traced", base: "range-1000", about: "range-1000" + about, clients: 1000, connections: 20, prepare: fill,
			load: closedLoop(rangeAnyKey(false)), proxyArgs: ratio, traced: true, oursOnly: true, threeOnly: true,
		},
	}
	for i := range rows {
		rows[i].compose = true
	}
	for _, r := range slices.Clone(rows) {
		r.name += "-all"
		r.about = r.base + ", with tracing at a sample ratio of 1, as in Compose"
		r.proxyArgs = func(string) []string { return []string{"--otlp-sample-ratio=1"} }
		rows = append(rows, r)
	}
	return rows
}

// discardSpans is a trace collector that keeps nothing.
type discardSpans struct {
	collectorv1.UnimplementedTraceServiceServer
}

// Export implements the collector's service.
func (discardSpans) Export(
	context.Context, *collectorv1.ExportTraceServiceRequest,
) (*collectorv1.ExportTraceServiceResponse, error) {
	return &collectorv1.ExportTraceServiceResponse{}, nil
}

// collect starts a collector in this process, and makes the processes of the layout export their traces to it.
func (g *rig) collect(ctx context.Context, layout runner.Layout) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return err
	}
	g.collector = grpc.NewServer()
	collectorv1.RegisterTraceServiceServer(g.collector, discardSpans{})
	go func() { _ = g.collector.Serve(listener) }() // it returns when the rig is closed
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if p.Name != "nats" {
				tier[i].Args = append(slices.Clip(p.Args), "--otlp-endpoint", listener.Addr().String())
			}
		}
	}
	return nil
}
