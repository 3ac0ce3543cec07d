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
		r.about = r.base + ", with tracing at a sample ratio of 1"
		r.proxyArgs = func(string) []string { return []string{"--otlp-sample-ratio=1"} }
		rows = append(rows, r)
	}
	const shipped = ", with Compose's tracing and Jaeger"
	limit := func(string) []string { return []string{"--otlp-sample-limit=auto"} }
	return append(rows,
		row{
			name: "put-shipped", base: "put-1000-equal", about: "put-1000-equal" + shipped, clients: 1000, connections: 100,
			load: putting(100), steps: wholeLoad, proxyArgs: limit,
			traced: true, shipped: true, oursOnly: true, threeOnly: true, compose: true, onRequest: true,
		},
		row{
			name: "range-shipped", base: "range-1000", about: "range-1000" + shipped, clients: 1000, connections: 20,
			prepare: fill, load: closedLoop(rangeAnyKey(false)), proxyArgs: limit,
			traced: true, shipped: true, oursOnly: true, threeOnly: true, compose: true, onRequest: true,
		})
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

// startCollector starts the row's collector and returns its address.
func (g *rig) startCollector(ctx context.Context, r row, bin, data string) (string, error) {
	if r.shipped {
		return g.startJaeger(ctx, bin, data)
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", err
	}
	g.collector = grpc.NewServer()
	collectorv1.RegisterTraceServiceServer(g.collector, discardSpans{})
	go func() { _ = g.collector.Serve(listener) }() // it returns when the rig is closed
	return listener.Addr().String(), nil
}

// exportTraces makes the processes of the layout export their traces to the collector at address.
func exportTraces(layout runner.Layout, address string) {
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if p.Name != "nats" {
				tier[i].Args = append(slices.Clip(p.Args), "--otlp-endpoint", address)
			}
		}
	}
}
