// Package automember tests --auto-membership. The tests run in simulated time, unless they need etcd,
// a released build or a mounted volume.
package automember

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

const (
	timeout = 90 * time.Second
	poll    = 50 * time.Millisecond
	auto    = "--auto-membership"
)

var bounded = testctx.Factory(timeout)

// member is a standalone member. Unlike the framework's, it may be started in any state and with any list.
type member struct {
	t                     *testing.T
	name, dir, program    string
	peer, client, metrics string
	flags                 []string

	process *launch.Process // the latest run, or nil
}

type members []*member

func newMembers(t *testing.T, names ...string) (all members) {
	t.Helper()
	for _, name := range names {
		plan, err := runner.FreePorts(t.Context(), "127.0.0.1")
		require.NoError(t, err)
		url := func(port int) string { return fmt.Sprint("http://127.0.0.1:", port) }
		m := &member{
			t: t, name: name, dir: filepath.Join(t.TempDir(), "data"), program: framework.Program(t, "holdfast"),
			peer: url(plan["n1"].Peer), client: url(plan["n1"].Admin), metrics: url(plan["n1"].Metrics), flags: []string{auto},
		}
		all = append(all, m)
	}
	return all
}

func (all members) flag() string {
	var entries []string
	for _, m := range all {
		entries = append(entries, m.name+"="+m.peer)
	}
	return "--initial-cluster=" + strings.Join(entries, ",")
}

// start starts the members with the given --initial-cluster, and does not wait.
func (all members) start(listed members) members {
	for _, m := range all {
		m.start(listed)
	}
	return all
}

func (all members) ready() {
	for _, m := range all {
		m.await("ready to serve client requests")
	}
}

func (all members) wipe() members {
	for _, m := range all {
		m.stop(syscall.SIGKILL)
		require.NoError(m.t, os.RemoveAll(m.dir))
	}
	return all
}

// found starts a cluster and writes the key that whole expects.
func (all members) found() members {
	all.start(all).ready()
	all[0].put("key", "the first value")
	return all
}

// whole waits until exactly these members are ready voters, each with the data, and returns their IDs.
func (all members) whole() (ids map[string]uint64) {
	t, want := all[0].t, map[string]string{}
	t.Helper()
	all.ready()
	for _, m := range all {
		want[m.name] = m.peer
	}
	for _, m := range all {
		conn := m.conn()
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			list, err := pb.NewClusterClient(conn).MemberList(bounded(t), &pb.MemberListRequest{Linearizable: true})
			require.NoError(c, err)
			ids = map[string]uint64{}
			for _, listed := range list.GetMembers() {
				require.False(c, listed.GetIsLearner())
				require.Equal(c, []string{want[listed.GetName()]}, listed.GetPeerURLs())
				ids[listed.GetName()] = listed.GetID()
			}
			require.Equal(c, slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(ids)))
			got, err := pb.NewKVClient(conn).Range(bounded(t), &pb.RangeRequest{Key: []byte("key"), Serializable: true})
			require.NoError(c, err)
			require.Len(c, got.GetKvs(), 1)
			require.Equal(c, ids[m.name], got.GetHeader().GetMemberId())
		}, timeout, poll, m.name)
	}
	return ids
}

func (m *member) start(listed members, more ...string) *member {
	m.process = launch.Start(m.t, exec.Command(m.program, slices.Concat([]string{
		"--name", m.name, "--data-dir", m.dir, listed.flag(), "--listen-metrics-urls", m.metrics,
	}, harness.URLFlags(m.client, m.peer), m.flags, more)...), timeout)
	return m
}

func (m *member) stop(signal syscall.Signal) *member {
	if m.process != nil {
		_ = m.process.Signal(signal)
		m.exitCode()
	}
	return m
}

func (m *member) exitCode() int { return m.process.ExitCode(m.t) }

func (m *member) output() string { return m.process.Output() }

// await waits until the current run has printed text.
func (m *member) await(text string) {
	m.t.Helper()
	m.process.Await(m.t, text)
}

// waits waits until the health check fails for the reason, while the liveness probes pass.
func (m *member) waits(reason string) {
	m.t.Helper()
	m.await("looking for a cluster")
	harness.AwaitProbe(m.t, m.metrics+"/health", http.StatusServiceUnavailable, reason, timeout, poll)
	for _, path := range []string{"/livez", "/metrics"} {
		code, _ := framework.Get(m.t, m.metrics+path)
		require.Equal(m.t, http.StatusOK, code, path)
	}
}

func (m *member) put(key, value string) {
	kv := pb.NewKVClient(m.conn())
	require.EventuallyWithT(m.t, func(c *assert.CollectT) {
		_, err := kv.Put(bounded(m.t), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
		require.NoError(c, err)
	}, timeout, poll)
}

func (m *member) database() string { return filepath.Join(m.dir, "member", "snap", "db") }

// setAside returns the databases that the member has set aside.
func (m *member) setAside() []string {
	paths, _ := filepath.Glob(filepath.Join(m.dir, "set-aside-*", "member", "snap", "db"))
	return paths
}

// conn returns a new connection to the member's client URL.
func (m *member) conn() *grpc.ClientConn {
	return framework.Dial(m.t, framework.HostPort(m.t, m.client))
}

// save writes a snapshot of a running member to the file.
func (m *member) save(file string) {
	m.t.Helper()
	require.NoError(m.t, harness.SaveSnapshot(bounded(m.t), m.conn(), file))
}

// restore makes the member's data directory from a snapshot, for a cluster of the listed members.
func (m *member) restore(file string, listed members, more ...string) {
	m.t.Helper()
	holdfast(m.t, append([]string{
		"snapshot", "restore", file, "--data-dir", m.dir, "--name", m.name, "--initial-advertise-peer-urls", m.peer, listed.flag(),
	}, more...)...)
}

func (m *member) defragment() error {
	_, err := pb.NewMaintenanceClient(m.conn()).Defragment(bounded(m.t), &pb.DefragmentRequest{})
	return err
}

// holdfast runs a command that must succeed.
func holdfast(t *testing.T, args ...string) {
	t.Helper()
	output, code := harness.Holdfast(t, args...)
	require.Zero(t, code, output)
}
