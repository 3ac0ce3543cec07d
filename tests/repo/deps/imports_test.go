package deps

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// layers lists, for some directories, the entries from top to bottom. An entry imports only those below it. Entries
// that share a string do not import each other. Tests may import upwards, except between modules.
var layers = map[string][]string{
	".": {"tests", "deploy", "cli proxy consensus-node watch-hub lease-service", "services", "proto"},
	"services": {
		"process", "cluster", "bus", "network", "observe", "data", "memory", "config", "api", "testutil", "base",
	},
	"consensus-node/internal": {
		"sim", "cli", "metrics", "background", "api", "peers", "datadir", "node", "raft", "storage", "state",
	},
	"proxy/internal": {"web", "edge", "report", "watch lease fetch", "nodes", "wire clients"},
}

// pureCores get what happens as arguments, and return what follows as data. The linter forbids their use of the clock.
var pureCores = []string{
	"consensus-node/internal/state", "consensus-node/internal/api/liveness", "consensus-node/internal/raft/outlier",
	"consensus-node/internal/raft/successor",
	"services/cluster/routing", "proxy/internal/watch", "proxy/internal/wire",
}

// rules has all other rules on who may import what.
var rules = []rule{
	{
		imports: []string{
			"net", "os", "log", "context", "sync", "math/rand", "google.golang.org/grpc", "go.etcd.io/bbolt",
		},
		except: []string{
			"net/url", "sync/atomic", "google.golang.org/grpc/codes", "google.golang.org/grpc/status",
			"google.golang.org/grpc/encoding", "google.golang.org/grpc/mem",
		},
		in: pureCores, testsMay: true,
		allowed: []string{"proxy/internal/watch/fanout", "proxy/internal/watch/freshness"},
		because: "a pure core has no network, files, goroutines, randomness or logger",
	},
	{
		imports: []string{"os"}, in: []string{"proxy"}, allowed: []string{"proxy/cmd"}, testsMay: true,
		because: "a proxy keeps nothing on disk",
	},
	{
		imports: []string{ours + "/consensus-node/internal/api"},
		except:  []string{ours + "/consensus-node/internal/api/writeguard"},
		allowed: []string{"consensus-node/app", "consensus-node/internal/api", "consensus-node/internal/metrics"},
		because: "only the wiring and the metrics depend on the API; background work also raises its alarms",
	},
	{
		imports: []string{ours + "/consensus-node"}, except: []string{ours + "/consensus-node/internal/api/request"},
		in:      []string{"consensus-node/internal/api/admin"},
		because: "the admin port reaches the node only through the request path, so that it cannot skip admission",
	},
	{
		imports: []string{"github.com/nats-io"}, allowed: []string{"services/bus", "deploy", "tests"},
		because: "package bus hides which message system is behind it",
	},
	{
		imports: []string{"github.com/nats-io/nats.go"}, in: []string{"deploy", "tests"}, allowed: []string{"deploy/embed"},
		because: "package bus has the client's settings in one place; only the example of embedding subscribes by itself",
	},
	{
		imports: []string{"github.com/nats-io/nats-server"}, allowed: []string{"deploy", "tests/internal/sim"},
		because: "a service is a client of the bus, and only what deploys Holdfast starts servers",
	},
	{
		imports: []string{"go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/otel/exporters"},
		allowed: []string{"services/observe/telemetry", "tests"},
		because: "code makes spans through the API, so that tracing is free when it is off",
	},
	{
		imports: []string{"github.com/spf13/pflag"}, in: []string{"services"},
		allowed: []string{"services/config", "services/process"},
		because: "the packages that do the work get values, not flags",
	},
	{
		imports: []string{"go.etcd.io/raft"}, allowed: []string{"consensus-node"},
		because: "only the consensus node takes part in consensus",
	},
	{
		imports: []string{"go.etcd.io/raft"}, except: []string{"go.etcd.io/raft/v3/raftpb"},
		allowed: []string{"consensus-node/internal/raft/raftnode", "consensus-node/internal/datadir"}, testsMay: true,
		because: "only the Raft loop drives Raft; datadir bootstraps it and forces a new cluster offline",
	},
	{
		imports: []string{"go.etcd.io/bbolt"}, testsMay: true,
		allowed: []string{
			"consensus-node/internal/storage/store", "consensus-node/internal/storage/boltfile",
			"cli/internal/follow", "cli/internal/backup", "cli/internal/migrate",
		},
		because: "only the store knows the database; backup and migration work on snapshot files",
	},
	{
		imports: []string{"go.etcd.io/etcd/server"},
		except: []string{ // generated API definitions that exist only in that module
			"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb",
			"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb",
		},
		because: "Holdfast speaks etcd's API, and is not its server",
	},
	{
		imports: []string{"go.etcd.io/etcd/client/v3"}, testsMay: true,
		allowed: []string{
			"tests", "deploy/embed/embedtest", "cli/internal/ctl", "proxy/internal/edge/locks",
			"consensus-node/internal/peers/initialcluster",
		},
		because: "a service uses etcd's client only for its Lock and Election recipes, and for a discovery service",
	},
	{imports: []string{"go.etcd.io/etcd/etcdctl"}, allowed: []string{"cli/internal/ctl"}, because: ownsProcess},
	{imports: []string{ours + "/cli/internal/ctl"}, allowed: []string{"cli/ctl"}, because: ownsProcess},
	{imports: []string{ours + "/cli/ctl"}, allowed: []string{"deploy/holdfast", "tests"}, because: ownsProcess},
}

const ownsProcess = "etcdctl reads os.Args and exits the process, which a program that embeds a member must not do"

// layerRules returns the rules that the table of layers stands for.
func layerRules() (list []rule) {
	for parent, order := range layers {
		var above []string
		for _, layer := range order {
			var dirs []string
			for name := range strings.FieldsSeq(layer) {
				dirs = append(dirs, filepath.ToSlash(filepath.Join(parent, name)))
			}
			for _, dir := range dirs {
				for _, other := range slices.Concat(above, dirs) {
					if other != dir {
						list = append(list, rule{
							imports: []string{ours + "/" + other}, in: []string{dir}, testsMay: parent != ".",
							because: "a layer imports only those below it",
						})
					}
				}
			}
			above = append(above, dirs...)
		}
	}
	return list
}

func TestImports(t *testing.T) {
	found, err := violations(root(t), modules(t), slices.Concat(layerRules(), rules))
	require.NoError(t, err)
	require.Empty(t, strings.Join(found, "\n"))
}

func TestEveryDirectoryHasALayer(t *testing.T) {
	for parent, order := range layers {
		present := modules(t)
		if parent != "." {
			entries, err := os.ReadDir(filepath.Join(root(t), parent))
			require.NoError(t, err)
			present = nil
			for _, entry := range entries {
				if entry.IsDir() {
					present = append(present, entry.Name())
				}
			}
		}
		require.ElementsMatch(t, strings.Fields(strings.Join(order, " ")), present, "the layers of %s", parent)
	}
}
