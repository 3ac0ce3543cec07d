package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// jaegerPorts moves each listener of the shipped configuration to a port on one host.
const jaegerPorts = `
receivers: {otlp: {protocols: {grpc: {endpoint: "%[1]s:%[2]d"}, http: {endpoint: "%[1]s:%[3]d"}}}}
extensions:
  jaeger_query: {http: {endpoint: "%[1]s:%[4]d"}, grpc: {endpoint: "%[1]s:%[5]d"}}
  healthcheckv2: {http: {endpoint: "%[1]s:%[6]d"}}
service: {telemetry: {metrics: {readers: [{pull: {exporter: {prometheus: {host: "%[1]s", port: %[7]d}}}}]}}}
`

// startJaeger starts Jaeger with Compose's configuration, and returns the address of its OTLP receiver. Jaeger
// inherits the load generator's CPU.
func (g *rig) startJaeger(ctx context.Context, bin, data string) (string, error) {
	root, err := framework.Root()
	if err != nil {
		return "", err
	}
	plan, err := runner.FreePorts(ctx, host)
	if err != nil {
		return "", err
	}
	receiver, query, other := plan["n1"], plan["n2"], plan["n3"]
	ports := filepath.Join(data, "jaeger.yaml")
	text := fmt.Sprintf(jaegerPorts, host,
		receiver.Peer, receiver.Metrics, query.Peer, query.Metrics, other.Peer, other.Metrics)
	jaeger := runner.New(runner.Layout{Tiers: [][]runner.Process{{{
		Name:  "jaeger",
		Path:  filepath.Join(bin, "jaeger"),
		Args:  []string{"--config", filepath.Join(root, "deploy", "jaeger", "config.yaml"), "--config", ports},
		Files: map[string]string{ports: text},
		Ready: fmt.Sprintf("http://%s:%d/status", host, other.Peer),
	}}}}, runner.Options{})
	g.stopJaeger = func() error { return jaeger.Stop(context.WithoutCancel(ctx)) }
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return fmt.Sprintf("%s:%d", host, receiver.Peer), jaeger.Start(starting)
}
