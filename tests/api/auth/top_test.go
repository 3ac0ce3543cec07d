package auth

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

func TestTopMergesAllProxiesForRootOnly(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		t.Helper()
		s := start(t, run, framework.Options{Args: []string{"--trusted-forwarders=127.0.0.1"}})
		s.addUser(t, "alice", write("/"))
		s.addUser(t, "bob", write("/"))
		s.enable(t)
		// top asks the first endpoint, and alice uses only the last.
		alice, bob := newClient(s.as(t, "alice").conn, "x-forwarded-for", "192.0.2.7"), s.first.withToken(s.login(t, "bob"))
		for i := range 60 {
			alice.put(t, fmt.Sprintf("/jobs/\x1b[2J/%d", i%30)).ok(t)
		}
		try(bob.Put(bounded(t), &pb.PutRequest{Key: []byte("/blobs/large/1"), Value: make([]byte, 1<<20)})).ok(t)
		top := func(args ...string) (string, error) {
			return launch.CombinedOutput(t.Context(), framework.Program(t, "holdfast"), append([]string{"top", "--endpoints", s.Endpoints()[0]}, args...)...)
		}
		root := "--user=root:" + passwordOf("root")

		mistyped, refusal := top(root, "--storage-prefix=/jbos/")
		require.Error(t, refusal)
		require.Contains(t, mistyped, "no key matches")

		type row struct {
			User, Address, Prefix  string
			Keys, Revisions, Bytes int
		}
		const jobs = `/jobs/\x1b[2J/`
		for order, want := range map[string][]row{
			"calls": {{User: "alice", Address: "192.0.2.7"}, {Prefix: jobs}},
			"bytes": {{User: "bob", Address: "127.0.0.1"}, {Prefix: "/blobs/large/"}},
		} {
			require.EventuallyWithT(t, func(ct *assert.CollectT) {
				// These refused reads count too, in case the lookup of a user has timed out.
				alice.get(t, "/jobs/\x1b[2J/")
				bob.get(t, "/blobs/large/")
				out, err := top(root, "-w", "json", "--sort", order)
				require.NoError(ct, err, out)
				var got struct{ Clients, Prefixes, Slowest, Storage []row }
				require.NoError(ct, json.Unmarshal([]byte(out), &got))
				require.Len(ct, got.Prefixes, 2)
				require.Contains(ct, got.Clients, want[0])
				require.Equal(ct, want[1], got.Prefixes[0])
				require.Len(ct, got.Slowest, 5)
				require.Len(ct, got.Storage, 2)
				require.InDelta(ct, 1<<20, got.Storage[0].Bytes, 100)
				require.Equal(ct, row{Prefix: jobs, Keys: 30, Revisions: 60, Bytes: got.Storage[1].Bytes}, got.Storage[1])
			}, timeout, 10*poll)
		}

		out, err := top(root)
		require.NoError(t, err, out)
		require.Regexp(t, `1\.0 MB +1 +1 +/blobs/large/\n`, out)
		require.NotContains(t, out, "\x1b")
		for args, want := range map[string]string{
			"--user=alice:" + passwordOf("alice"): "permission denied", "--once": "auth is enabled", "--sort=size": "--sort is",
		} {
			out, err := top(args)
			require.Error(t, err)
			require.Contains(t, out, want)
			require.Equal(t, 1, strings.Count(out, "\n"), out)
		}
		_, metrics := s.Get(t, s.Endpoints()[0]+"/metrics")
		require.NotContains(t, metrics, "blobs")
	})
}
