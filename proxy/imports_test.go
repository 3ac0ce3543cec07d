package proxy_test

import (
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil/deptest"
)

// layers lists the directories of internal/ from top to bottom, as ARCHITECTURE.md does.
var layers = [][]string{
	{"web"}, {"edge"}, {"report"}, {"watch", "lease", "read"}, {"nodes"}, {"wire", "clients"},
}

func TestLayers(t *testing.T) {
	entries, err := os.ReadDir("internal")
	require.NoError(t, err)
	for _, entry := range entries {
		require.Contains(t, slices.Concat(layers...), entry.Name(), "a new package belongs in one of the layers")
	}
	var rules []deptest.Rule
	above := []string{"app"}
	for _, layer := range layers {
		for _, group := range layer {
			rules = append(rules, deptest.Rule{
				Import: "github.com/holdfastdb/holdfast/proxy/internal/" + group, Allowed: append(slices.Clone(above), "internal/"+group),
				TestsMay: true, Because: "a layer imports only those below it",
			})
		}
		for _, group := range layer {
			above = append(above, "internal/"+group)
		}
	}
	deptest.Check(t, ".", rules...)
}

// TestImports enforces the import rules of the module.
func TestImports(t *testing.T) {
	pure := []string{"internal/nodes/routing", "internal/watch", "internal/wire"}
	rules := []deptest.Rule{
		{
			Import: "github.com/holdfastdb/holdfast", Except: []string{
				"github.com/holdfastdb/holdfast/proto", "github.com/holdfastdb/holdfast/services",
				"github.com/holdfastdb/holdfast/internal", "github.com/holdfastdb/holdfast/proxy",
			},
			Because: "services meet in the contracts of proto and never import each other",
		},
		{Import: "github.com/nats-io", Because: "the bus is behind services/bus"},
		{Import: "go.opentelemetry.io/otel/sdk", Because: "services/observe/telemetry alone knows the SDK"},
		{Import: "os", Allowed: []string{"cmd"}, TestsMay: true, Because: "a proxy keeps nothing on disk"},
	}
	for _, banned := range []string{"net", "os", "context", "log/slog", "sync", "math/rand/v2"} {
		rule := deptest.Rule{
			Import: banned, In: pure, Allowed: []string{"internal/watch/fanout"}, TestsMay: true,
			Because: "a pure core has no network, files, goroutines, chance or logger: they come in as arguments",
		}
		if banned == "sync" {
			rule.Except = []string{"sync/atomic"}
		}
		rules = append(rules, rule)
	}
	deptest.Check(t, ".", rules...)
}
