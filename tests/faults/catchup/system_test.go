package catchup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append([]string{"holdfast"}, framework.SplitPrograms()...)...))
}

// waitTimeout limits every wait.
const waitTimeout = 90 * time.Second

// system is a cluster whose members keep short logs.
type system struct {
	*framework.Cluster
	nodes []string
}

// shortLogs are the flags of a member whose log reaches back a hundred entries or so.
func shortLogs(more ...string) []string {
	return append([]string{"--snapshot-count", "100", "--snapshot-catchup-entries", "50"}, more...)
}

func standalone(t *testing.T, flags ...string) *system {
	t.Helper()
	c := framework.StandaloneCluster(t, framework.Options{Args: append(slices.Clip(flags), framework.SecretFlag(t))})
	return &system{Cluster: c, nodes: []string{"s1", "s2", "s3"}}
}

func split(t *testing.T, flags ...string) *system {
	t.Helper()
	nodes, extra := []string{"n1", "n2", "n3"}, map[string][]string{}
	for _, name := range nodes {
		extra[name] = flags
	}
	return &system{Cluster: framework.Split(t, framework.Options{Extra: extra}), nodes: nodes}
}

var bounded = testctx.Factory(waitTimeout)

// maintenance returns a client of the named member.
func (s *system) maintenance(t *testing.T, name string) pb.MaintenanceClient {
	t.Helper()
	return pb.NewMaintenanceClient(s.Conn(t, harness.MemberURL(s.Cluster, name)))
}

func (s *system) leader(t *testing.T) string {
	t.Helper()
	leader, _ := harness.Leader(t, s.Cluster)
	return leader
}

func (s *system) follower(t *testing.T) string {
	t.Helper()
	_, followers := harness.Leader(t, s.Cluster)
	return followers[len(followers)-1]
}

// endpoint is where clients reach the system through a node, as far as that is a thing of its own: standalone.
func (s *system) endpoint(name string) string {
	if i := slices.Index(s.nodes, name); len(s.Endpoints()) == len(s.nodes) {
		return s.Endpoints()[i]
	}
	return s.Endpoints()[0]
}

// others are the endpoints that do not go away with a node.
func (s *system) others(name string) []string {
	if len(s.Endpoints()) != len(s.nodes) {
		return s.Endpoints()
	}
	return slices.DeleteFunc(s.Endpoints(), func(e string) bool { return e == s.endpoint(name) })
}

// agree waits until every node holds the same: keys up to the revision, compact revision, and leases.
func (s *system) agree(t *testing.T, revision int64) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		hashes, leases, answered := map[string]bool{}, map[string]bool{}, map[uint64]bool{}
		for _, name := range s.nodes {
			h, err := s.maintenance(t, name).HashKV(bounded(t), &pb.HashKVRequest{Revision: revision})
			if !assert.NoError(c, err) {
				return
			}
			answered[h.GetHeader().GetMemberId()] = true
			hashes[fmt.Sprintf("%08x at %d, compacted %d", h.GetHash(), h.GetHashRevision(), h.GetCompactRevision())] = true
			conn := framework.DialPeer(t, fmt.Sprintf("127.0.0.1:%d", s.Ports[name].Peer))
			table, err := consensusv1.NewConsensusClient(conn).LeaseTable(t.Context(), &consensusv1.LeaseTableRequest{})
			_ = conn.Close()
			if !assert.NoError(c, err) {
				return
			}
			for _, lease := range table.GetLeases() { // the age is each node's own clock, not replicated state
				lease.ProtoReflect().Clear(lease.ProtoReflect().Descriptor().Fields().ByName("checkpoint_age_ms"))
			}
			leases[fmt.Sprint(table.GetSequence(), table.GetLeases())] = true
		}
		assert.Len(c, answered, len(s.nodes), "each member must answer for itself")
		assert.Len(c, hashes, 1, "%v", hashes)
		assert.Len(c, leases, 1, "%v", leases)
	}, waitTimeout, 100*time.Millisecond)
}

// strand kills a standalone member, calls write, and waits until the member needs a snapshot, whichever of the others
// leads. A log is truncated only at a tick that follows a database commit, and that can be well after the last write.
func (s *system) strand(t *testing.T, name string, write func()) {
	t.Helper()
	s.Kill(t, name, syscall.SIGKILL)
	status, err := s.maintenance(t, s.leader(t)).Status(bounded(t), &pb.StatusRequest{})
	require.NoError(t, err)
	write()
	for _, other := range harness.Members(s.Cluster) {
		require.Eventually(t, func() bool {
			return harness.Metric(t, s.Cluster, other, "holdfast_raft_log_begins_index") > float64(status.GetRaftIndex())
		}, waitTimeout, 100*time.Millisecond, other)
	}
}

// snapDir returns the directory of a node's database and received snapshots.
func (s *system) snapDir(name string) string { return filepath.Join(s.Data, name, "member", "snap") }

// snapshots returns the files of snapshots that are being received or are not yet installed.
func (s *system) snapshots(t *testing.T, name string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(s.snapDir(name), "incoming-*"))
	require.NoError(t, err)
	return names
}

// installs counts the snapshots that a node said it had installed.
func (s *system) installs(t *testing.T, name string) (count int) {
	t.Helper()
	for line := range strings.Lines(s.Output(t)) {
		if strings.HasPrefix(line, name+" | ") && strings.Contains(line, "snapshot installed") {
			count++
		}
	}
	return count
}

// peakBytes returns the most memory that the test's process has held. It runs all members, so none has held more.
func peakBytes(t *testing.T) int64 {
	t.Helper()
	data, err := os.ReadFile("/proc/self/status")
	require.NoError(t, err)
	for line := range strings.Lines(string(data)) {
		if text, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), "kB")), 10, 64)
			require.NoError(t, err)
			return kib << 10
		}
	}
	t.Fatal("no VmHWM")
	return 0
}

// watcher sees everything from a revision on with one watch, and notes it in the order in which it came.
type watcher struct {
	mu        sync.Mutex
	seen      []string
	revisions []int64 // of the events in seen
	last      int64
	err       error
}

// watch begins with the first revision and ends with the test.
func watch(t *testing.T, client *clientv3.Client) *watcher {
	t.Helper()
	w := &watcher{}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for r := range client.Watch(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithRev(1)) {
			w.mu.Lock()
			for _, e := range r.Events {
				w.seen = append(w.seen, fmt.Sprintf("%d %v %s", e.Kv.ModRevision, e.Type, e.Kv.Key))
				w.revisions, w.last = append(w.revisions, e.Kv.ModRevision), e.Kv.ModRevision
			}
			if r.Err() != nil {
				w.err = r.Err()
			}
			w.mu.Unlock()
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return w
}

// upTo waits until the watcher has seen the revision, and returns its events without later ones. A write that the load
// has canceled may still commit later, and only some watchers may have seen it.
func (w *watcher) upTo(t *testing.T, revision int64) []string {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		w.mu.Lock()
		defer w.mu.Unlock()
		assert.NoError(c, w.err)
		assert.GreaterOrEqual(c, w.last, revision)
	}, waitTimeout, 20*time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	end := len(w.seen)
	for end > 0 && w.revisions[end-1] > revision {
		end--
	}
	return slices.Clone(w.seen[:end])
}
