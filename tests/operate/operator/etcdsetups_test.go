package operator

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

type starter = func(testing.TB, framework.Options) *framework.Cluster

func inEach(t *testing.T, systems map[string]starter, test func(*testing.T, starter)) {
	t.Helper()
	for name, start := range systems {
		t.Run(name, func(t *testing.T) { test(t, start) })
	}
}

// inEachSimulated is like inEach, but runs the subtests in parallel, and all except etcd's in simulated time.
func inEachSimulated(t *testing.T, systems map[string]starter, test func(*testing.T, starter)) {
	t.Helper()
	for name, start := range systems {
		sim.RunIf(t, name != "etcd", name, func(t *testing.T) { test(t, start) })
	}
}

func TestHTTPAndHTTPSOnOneAddress(t *testing.T) {
	t.Parallel()
	systems := map[string]starter{"etcd": framework.Etcd, "standalone": framework.Standalone, "split": framework.Split}
	inEach(t, systems, func(t *testing.T, start starter) {
		c := start(t, framework.Options{TLS: true})
		name := c.Processes()[len(c.Processes())-1]
		secure := c.ClientURL(name)
		plain := strings.Replace(secure, "https:", "http:", 1)
		c.Kill(t, name, syscall.SIGKILL)
		c.Restart(t, name, "--listen-client-urls="+plain+","+secure)
		put(t, plain, "k1")
		_, err := c.ClientAt(t, secure).Put(bounded(t), "k2", "v")
		require.NoError(t, err)
		for _, url := range []string{plain, secure} {
			code, body := c.Get(t, url+"/debug/vars")
			require.Equal(t, http.StatusOK, code)
			var vars struct {
				Cmdline  []string
				Files    uint64 `json:"file_descriptor_limit"`
				Memstats struct{ Alloc uint64 }
				Raft     map[string]any `json:"raft.status"`
			}
			require.NoError(t, json.Unmarshal([]byte(body), &vars))
			for _, value := range []any{vars.Cmdline, vars.Files, vars.Memstats, vars.Raft} {
				require.NotEmpty(t, value, body)
			}
			require.Equal(t, strings.Fields("applied commit id lead leadtransferee progress raftState term vote"), slices.Sorted(maps.Keys(vars.Raft)))
			_, body = c.Get(t, url+"/metrics")
			require.Regexp(t, `(?s)\nos_fd_limit [1-9].*\nos_fd_used [1-9]`, body)
		}
		output, _ := holdfast(t, nil, "top", "--endpoints", secure, "--insecure-skip-tls-verify")
		require.Contains(t, output, "the server requires a client certificate")
	})
}

func TestHashKVAfterCompactionsEqualsEtcds(t *testing.T) {
	t.Parallel()
	transcript := func(t *testing.T, start starter) (lines []string) {
		c := start(t, framework.Options{})
		client := c.Client(t)
		hash := func(revision int64) string {
			r, err := client.HashKV(bounded(t), c.Endpoints()[0], revision)
			if err != nil {
				return err.Error()
			}
			return fmt.Sprint(r.Hash, r.CompactRevision, r.HashRevision)
		}
		const head = 25
		for i := range head - 1 {
			_, err := client.Txn(bounded(t)).Then(clientv3.OpPut(fmt.Sprint(i%7), fmt.Sprint(i)), clientv3.OpDelete(fmt.Sprint((i+2)%7))).Commit()
			require.NoError(t, err)
		}
		for revision := int64(3); revision <= head; revision += 2 { // two more than are kept
			before := hash(revision)
			_, err := client.Compact(bounded(t), revision, clientv3.WithCompactPhysical())
			require.NoError(t, err)
			require.Equal(t, before, hash(revision))
		}
		for revision := range int64(head + 1) {
			lines = append(lines, hash(revision))
		}
		emptied, err := client.Delete(bounded(t), "", clientv3.WithPrefix())
		require.NoError(t, err)
		before := hash(emptied.Header.Revision)
		_, err = client.Compact(bounded(t), emptied.Header.Revision, clientv3.WithCompactPhysical())
		require.NoError(t, err)
		return append(lines, before, hash(emptied.Header.Revision))
	}
	want := transcript(t, framework.Etcd)
	inEach(t, map[string]starter{"standalone": framework.Standalone, "split": framework.Split}, func(t *testing.T, start starter) {
		require.Equal(t, want, transcript(t, start))
	})
}

// Bitnami's start script runs a member until it logs one of two lines.
func TestEtcdsLogLinesOfMembership(t *testing.T) {
	t.Parallel()
	const accepted, removed = "established TCP streaming connection with remote peer", "the member has been permanently removed from the cluster"
	systems := map[string]starter{"standalone": framework.StandaloneCluster, "split": framework.Split}
	inEachSimulated(t, systems, func(t *testing.T, start starter) {
		c := start(t, framework.Options{})
		client := c.ClientAt(t, c.Endpoints()[0])
		list, err := client.MemberList(bounded(t))
		require.NoError(t, err)
		last := slices.MaxFunc(list.Members, func(a, b *pb.Member) int { return strings.Compare(a.Name, b.Name) })
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			assert.Regexp(collect, last.Name+` +\| .*`+accepted, c.Output(t))
		}, timeout, poll)
		c.Kill(t, last.Name, syscall.SIGKILL)
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			_, err := client.MemberRemove(bounded(t), last.ID)
			assert.ErrorIs(collect, err, rpctypes.ErrMemberNotFound)
		}, timeout, poll)
		for _, m := range list.Members { // a member accepts the removed one until it has applied the removal
			require.Eventually(t, func() bool {
				if m == last {
					return true
				}
				_, body := c.Get(t, c.PeerURL(m.Name)+"/members")
				return !strings.Contains(body, fmt.Sprint(last.ID))
			}, timeout, poll)
		}
		code, stderr := c.Exits(t, last.Name)
		require.Equal(t, 3, code, stderr)
		require.Contains(t, stderr, removed)
		require.NotContains(t, stderr, accepted)
	})
}

// Log parsers count these lines, and read these fields.
func TestEtcdsLogLinesOfLeadersCompactionsAndSlowRequests(t *testing.T) {
	t.Parallel()
	systems := map[string]starter{"etcd": framework.EtcdCluster, "standalone": framework.StandaloneCluster}
	inEachSimulated(t, systems, func(t *testing.T, start starter) {
		c := start(t, framework.Options{Args: []string{"--log-level=info", "--warning-apply-duration=1ns"}})
		logged := func(pattern string) (count int) {
			t.Helper()
			require.Eventually(t, func() bool {
				count = len(regexp.MustCompile(pattern).FindAllString(c.Output(t), -1))
				return count >= len(c.Endpoints())
			}, timeout, poll, pattern)
			return count
		}
		logged(`"msg":"raft.node: [0-9a-f]+ elected leader [0-9a-f]+ at term \d+"`)

		client := c.Client(t)
		for range 2 {
			_, err := client.Put(bounded(t), "k", "v")
			require.NoError(t, err)
		}
		_, err := client.Compact(bounded(t), 3)
		require.NoError(t, err)
		require.Equal(t, 3, logged(
			`"msg":"finished scheduled compaction".*"compact-revision":3,"took":"[^"]+s","number-of-keys-compacted":1`))
		logged(`"msg":"apply request took too long".*"expected-duration":"1ns"`)

		c.Kill(t, "s2", syscall.SIGKILL)
		c.Kill(t, "s3", syscall.SIGKILL)
		lost := regexp.MustCompile(`s1 +\| .*"msg":"raft.node: [0-9a-f]+ lost leader [0-9a-f]+ at term \d+"`)
		require.Eventually(t, func() bool { return lost.MatchString(c.Output(t)) }, timeout, poll)
	})
}
