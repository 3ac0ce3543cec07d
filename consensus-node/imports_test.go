package consensusnode_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil/deptest"
)

const internal = "github.com/holdfastdb/holdfast/consensus-node/internal/"

// layers lists the directories of internal/ from top to bottom, as ARCHITECTURE.md does.
var layers = []string{"sim", "cli", "metrics", "background", "api", "peers", "datadir", "node", "raft", "storage", "state"}

func TestLayers(t *testing.T) {
	entries, err := os.ReadDir("internal")
	require.NoError(t, err)
	for _, entry := range entries {
		require.Contains(t, layers, entry.Name(), "a new package belongs in one of the layers")
	}
	var rules []deptest.Rule
	allowed := []string{"app"}
	for _, layer := range layers {
		allowed = append(allowed, "internal/"+layer)
		rules = append(rules, deptest.Rule{Import: internal + layer, Allowed: allowed, TestsMay: true, Because: "a layer imports only those below it"})
	}
	deptest.Check(t, ".", rules...)
}

// TestImports enforces the import rules of the module.
func TestImports(t *testing.T) {
	rules := []deptest.Rule{
		{
			Import: "github.com/holdfastdb/holdfast", Except: []string{
				"github.com/holdfastdb/holdfast/proto", "github.com/holdfastdb/holdfast/services",
				"github.com/holdfastdb/holdfast/internal", "github.com/holdfastdb/holdfast/consensus-node",
			},
			Because: "services meet in the contracts of proto and never import each other",
		},
		{Import: "github.com/nats-io", Because: "the bus is behind services/bus"},
		{Import: "go.opentelemetry.io/otel/sdk", Because: "services/observe/telemetry alone knows the SDK"},
		{Import: "go.etcd.io/bbolt", Allowed: []string{"internal/storage/store", "internal/storage/boltfile"}, TestsMay: true, Because: "the store alone knows what the database is"},
		{
			Import: "go.etcd.io/raft/v3", Except: []string{"go.etcd.io/raft/v3/raftpb"},
			Allowed: []string{"internal/raft/raftnode", "internal/datadir"}, TestsMay: true,
			Because: "only the Raft loop drives Raft; datadir bootstraps it and forces a new cluster offline",
		},
		{
			Import:  "github.com/holdfastdb/holdfast/consensus-node/internal/api",
			Except:  []string{internal + "api/writeguard"},
			Allowed: []string{"app", "internal/api", "internal/metrics"},
			Because: "only the wiring and the metrics depend on the API; background work also raises its alarms",
		},
		{
			Import: "github.com/holdfastdb/holdfast/consensus-node", In: []string{"internal/api/admin"},
			Except:  []string{"github.com/holdfastdb/holdfast/consensus-node/internal/api/request"},
			Because: "the admin port reaches the node only through the request path, so that it cannot skip admission",
		},
	}
	pure := []string{"internal/state", "internal/api/liveness", "internal/raft/outlier"}
	for _, banned := range []string{"net", "os", "context", "log/slog", "sync", "math/rand", "math/rand/v2"} {
		rule := deptest.Rule{
			Import: banned, In: pure, TestsMay: true,
			Because: "a pure core has no network, files, goroutines, chance or logger: they come in as arguments",
		}
		if banned == "sync" {
			rule.Except = []string{"sync/atomic"}
		}
		rules = append(rules, rule)
	}
	deptest.Check(t, ".", rules...)
}
