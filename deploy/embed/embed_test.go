package embed_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.opentelemetry.io/otel"

	"github.com/holdfastdb/holdfast/deploy/embed"
	"github.com/holdfastdb/holdfast/deploy/embed/embedtest"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

func bounded(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func connect(t *testing.T, server *embed.Server) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: server.Endpoints()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestMembersOfOneProcessAreIndependent(t *testing.T) {
	t.Parallel()
	a, b := embedtest.Client(t), embedtest.Client(t, "--name=b")
	_, err := a.Put(bounded(t), "k", "v")
	require.NoError(t, err)
	got, err := b.Get(bounded(t), "k")
	require.NoError(t, err)
	require.Empty(t, got.Kvs)
	members, err := b.MemberList(bounded(t))
	require.NoError(t, err)
	require.Equal(t, "b", members.Members[0].Name)
}

func TestMemoryLimitAppliesToOneMember(t *testing.T) {
	t.Parallel()
	_, err := embed.Start(bounded(t), embed.Config{DataDir: t.TempDir(), MemoryLimit: -1})
	require.ErrorContains(t, err, "must not be negative")

	server, err := embed.Start(bounded(t), embed.Config{DataDir: t.TempDir(), MemoryLimit: 32 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	read30MB := func(client *clientv3.Client) error {
		_, err := client.Put(bounded(t), "k", strings.Repeat("v", 1_000_000))
		require.NoError(t, err)
		_, err = client.Txn(bounded(t)).Then(slices.Repeat([]clientv3.Op{clientv3.OpGet("k")}, 30)...).Commit()
		return err
	}
	require.ErrorContains(t, read30MB(connect(t, server)), "does not fit into the server's memory limit")
	require.NoError(t, read30MB(embedtest.Client(t)))
}

// The second start has other ports, and its context ends before the member is used.
func TestRestartKeepsKeysAndLeases(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	cfg := embed.Config{DataDir: filepath.Join(t.TempDir(), "new"), Log: &log}
	server, err := embed.Start(bounded(t), cfg)
	require.NoError(t, err)
	client := connect(t, server)
	lease, err := client.Grant(bounded(t), 600)
	require.NoError(t, err)
	put, err := client.Put(bounded(t), "k", "v", clientv3.WithLease(lease.ID))
	require.NoError(t, err)

	_, err = embed.Start(bounded(t), embed.Config{DataDir: cfg.DataDir})
	require.ErrorContains(t, err, "another process")
	require.NoError(t, client.Close())
	require.NoError(t, server.Close())
	require.NoError(t, server.Close())
	require.Contains(t, log.String(), "ready to serve client requests")

	starting, cancel := context.WithCancel(bounded(t))
	server, err = embed.Start(starting, cfg)
	cancel()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	client = connect(t, server)
	_, err = client.KeepAliveOnce(bounded(t), lease.ID)
	require.NoError(t, err)
	response := <-client.Watch(bounded(t), "k", clientv3.WithRev(put.Header.Revision))
	require.Len(t, response.Events, 1)
	require.Equal(t, "v", string(response.Events[0].Kv.Value))
}

func TestClusterInOneProcess(t *testing.T) {
	t.Parallel()
	// Sockets in the test's own directory cannot be taken by another process, unlike free ports.
	sockets, err := os.MkdirTemp("", "peers") // the path of a socket must be short
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(sockets) })
	peer := func(i int) string { return fmt.Sprintf("unix://%s/%d", sockets, i) }
	cluster := fmt.Sprintf("--initial-cluster=m0=%s,m1=%s,m2=%s", peer(0), peer(1), peer(2))
	member := func(i int) embed.Config {
		return embed.Config{DataDir: t.TempDir(), PeerURL: peer(i), Flags: []string{fmt.Sprintf("--name=m%d", i), cluster}}
	}

	alone, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err = embed.Start(alone, member(0))
	require.ErrorIs(t, err, context.DeadlineExceeded, "no quorum")

	servers, started := make([]*embed.Server, 3), make(chan error)
	for i := range servers {
		ctx, cfg := bounded(t), member(i)
		go func() {
			var err error
			servers[i], err = embed.Start(ctx, cfg)
			started <- err
		}()
	}
	require.NoError(t, errors.Join(<-started, <-started, <-started))
	for _, server := range servers {
		t.Cleanup(func() { require.NoError(t, server.Close()) })
	}
	_, err = connect(t, servers[0]).Put(bounded(t), "k", "v")
	require.NoError(t, err)
	got, err := connect(t, servers[2]).Get(bounded(t), "k")
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)
}

func TestStartErrors(t *testing.T) {
	t.Parallel()
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	for want, cfg := range map[string]embed.Config{
		"Config.DataDir is required": {},
		"unknown flag: --nope":       {DataDir: t.TempDir(), Flags: []string{"--nope"}},
		"exited without serving":     {DataDir: t.TempDir(), Flags: []string{"--version"}},
		"--listen-client-urls":       {DataDir: t.TempDir(), ClientURL: "no URL"},
		"the port is in use":         {DataDir: t.TempDir(), ClientURL: "http://" + taken.Addr().String()},
	} {
		_, err := embed.Start(bounded(t), cfg)
		require.ErrorContains(t, err, want)
	}
}

func TestProcessSettingsAreUnchanged(t *testing.T) {
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "s")})
	require.NoError(t, err)
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", systemd.LocalAddr().String())
	t.Setenv("ETCD_QUOTA_BACKEND_BYTES", "not a number")
	settings := func() []any {
		gc := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/gomemlimit:bytes"}}
		metrics.Read(gc)
		// Only Linux has these files. Without privileges, a thread can read no other thread's slack.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		thread, _ := os.Readlink("/proc/thread-self")
		slack, _ := os.ReadFile("/proc/" + filepath.Base(thread) + "/timerslack_ns")
		return []any{gc[0].Value.Uint64(), gc[1].Value.Uint64(), string(slack), signal.Ignored(syscall.SIGPIPE), fmt.Sprintf("%T", otel.GetErrorHandler())}
	}
	before := settings()
	require.False(t, signal.Ignored(syscall.SIGPIPE), "changed by an earlier test")

	// The receiver never answers; no span is sampled, so none waits for it.
	receiver, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer receiver.Close()
	client := embedtest.Client(t, "--otlp-endpoint="+receiver.Addr().String(), "--otlp-sample-ratio=0")
	_, err = client.Put(bounded(t), "k", "v")
	require.NoError(t, err)
	require.Equal(t, before, settings())

	// A notification would be ahead of this message.
	_, err = systemd.WriteTo([]byte("none"), systemd.LocalAddr())
	require.NoError(t, err)
	message := make([]byte, 16)
	n, err := systemd.Read(message)
	require.NoError(t, err)
	require.Equal(t, "none", string(message[:n]))
}

// TestMain fails if a start that is canceled halfway leaves a goroutine behind.
func TestCanceledStartLeavesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for after := time.Millisecond; after < 100*time.Millisecond; after *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), after)
		server, err := embed.Start(ctx, embed.Config{DataDir: dir})
		cancel()
		if err == nil {
			require.NoError(t, server.Close())
			continue
		}
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
}
