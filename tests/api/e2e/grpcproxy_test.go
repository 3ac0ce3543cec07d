package e2e

import (
	"slices"
	"testing"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// brokenByGRPCProxy names the cases that fail through grpc-proxy in front of etcd too, with the reason.
var brokenByGRPCProxy = map[string]string{
	"watch asks for progress":               "it drops progress requests",
	"watch stream cancels":                  "it repeats the watch's last header",
	"watch stream half closed":              "it ends the stream",
	"watch stream fragments":                "it sends no fragments",
	"watch stream ids":                      "it assigns its own watch IDs",
	"watch stream refuses":                  "it assigns its own watch IDs",
	"watch with strange ids":                "it assigns its own watch IDs",
	"watch of strange ranges":               "it assigns its own watch IDs",
	"watch stream answers in order":         "it assigns its own watch IDs",
	"watch that was compacted keeps its id": "it assigns its own watch IDs",
}

// TestThroughGRPCProxy runs the watch and lease cases through a real `etcd grpc-proxy`, which merges
// the watches and keepalives of its clients.
func TestThroughGRPCProxy(t *testing.T) {
	t.Parallel()
	cases := slices.Concat(allWatchCases(), leaseCases())
	cases = slices.DeleteFunc(cases, func(one testCase) bool { return brokenByGRPCProxy[one.name] != "" })
	for _, runtime := range []framework.Runtime{
		{Name: "etcd", Oracle: true, Start: framework.Etcd},
		{Name: "standalone-cluster", Start: framework.StandaloneCluster},
		{Name: "split", Start: framework.Split},
	} {
		t.Run(runtime.Name, func(t *testing.T) {
			skipUnlessSelected(t, runtime)
			s := startSystem(t, runtime)
			s.front = harness.GRPCProxyAt(t, s.Cluster.Endpoints()[0])
			s.client = s.ClientAt(t, s.front)
			s.run(t, cases)
		})
	}
}
