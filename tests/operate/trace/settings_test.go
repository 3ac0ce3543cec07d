package trace

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// A process exports its remaining spans when it stops, so the receiver then has all of them.
func TestTracingSettings(t *testing.T) {
	const receiverURL = "http://RECEIVER"
	endpoint := map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": receiverURL}
	with := func(name, value string) map[string]string {
		env := maps.Clone(endpoint)
		env[name] = value
		return env
	}
	etcdFlags := []string{"--enable-distributed-tracing", "--distributed-tracing-address=RECEIVER"}
	for name, c := range map[string]struct {
		env     map[string]string
		args    []string
		service string // of the put's span; empty if there is none
	}{
		"endpoint":             {env: endpoint, service: "holdfast"},
		"service name":         {env: with("OTEL_SERVICE_NAME", "mine"), service: "mine"},
		"disabled":             {env: with("OTEL_SDK_DISABLED", "true")},
		"unknown protocol":     {env: with("OTEL_EXPORTER_OTLP_PROTOCOL", "smoke")},
		"sampler":              {env: with("OTEL_TRACES_SAMPLER", "always_off")},
		"flag before sampler":  {env: with("OTEL_TRACES_SAMPLER", "always_off"), args: []string{"--otlp-sample-ratio=1"}, service: "holdfast"},
		"etcd's default ratio": {args: etcdFlags},
		"etcd's flags":         {args: append(slices.Clone(etcdFlags), "--distributed-tracing-sampling-rate=1000000"), service: "etcd"},
	} {
		t.Run(name, func(t *testing.T) {
			r := listen(t)
			for name, value := range c.env {
				t.Setenv(name, strings.ReplaceAll(value, "RECEIVER", r.address))
			}
			var args []string
			for _, arg := range c.args {
				args = append(args, strings.ReplaceAll(arg, "RECEIVER", r.address))
			}
			system := framework.Standalone(t, framework.Options{Args: args})
			_, err := system.Client(t).Put(t.Context(), "k", "v")
			require.NoError(t, err)
			system.Stop(t)

			r.mu.Lock()
			defer r.mu.Unlock()
			at := slices.IndexFunc(r.spans, func(s span) bool { return s.name == "etcdserverpb.KV/Put" })
			if c.service == "" {
				require.Equal(t, -1, at)
				return
			}
			require.GreaterOrEqual(t, at, 0)
			require.Equal(t, c.service, r.spans[at].service)
			for key, want := range map[string]string{
				"rpc.system.name": "grpc", "rpc.response.status_code": "OK", "rpc.system": "grpc", "rpc.service": "etcdserverpb.KV", "rpc.method": "Put",
			} {
				require.Equal(t, want, text(r.spans[at].attributes, key), key)
			}
		})
	}
}
