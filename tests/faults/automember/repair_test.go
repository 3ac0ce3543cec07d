package automember

import (
	"bytes"
	"context"
	"crypto/rand"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestSplitSystemWithTLS(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		nodes, flags := []string{"n1", "n2", "n3"}, []string{auto, "--audit-log=stdout"}
		settings := map[string][]string{}
		c := framework.Split(t, framework.Options{
			TLS: true, Extra: map[string][]string{"n1": flags, "n2": flags, "n3": flags},
			Before: func(_ testing.TB, name string, flags []string) { settings[name] = flags },
		})
		client := c.Client(t)
		_, followers := harness.Leader(t, c)
		victim := followers[0]
		ctx := bounded(t)
		writing, stop := context.WithCancel(ctx)
		defer stop()
		var writer errgroup.Group
		writer.Go(func() (err error) {
			for err == nil && clock.Pause(writing, 10*time.Millisecond) == nil {
				_, err = client.Put(ctx, "key", "value")
			}
			return err
		})
		c.Kill(t, victim, syscall.SIGKILL)
		require.NoError(t, os.RemoveAll(filepath.Join(c.Data, victim)))
		c.Start(t, victim)
		stop()
		require.NoError(t, writer.Wait())

		stranger := newMembers(t, "x")[0] // has no peer certificate
		stranger.start(members{stranger, {name: "n1", peer: c.PeerURL("n1")}}, "--peer-auto-tls").waits("n1 does not answer")
		list, err := client.MemberList(ctx)
		require.NoError(t, err)
		require.Len(t, list.Members, 3)
		for _, m := range list.Members {
			require.False(t, m.GetIsLearner())
		}

		resize := slices.Concat([]string{"resize"}, settings[victim], []string{"--initial-cluster=" + victim + "=" + c.PeerURL(victim)})
		output, err := launch.CombinedOutput(ctx, framework.Program(t, "consensus-node"), resize...)
		require.NoError(t, err, "%s", output)
		for _, name := range slices.DeleteFunc(nodes, func(name string) bool { return name == victim }) {
			require.Equal(t, 3, c.ExitCode(t, name))
		}
		_, err = client.Put(ctx, "key", "one member is left")
		require.NoError(t, err)
		c.Stop(t)
		for _, method := range []string{"MemberRemove", "MemberAdd", "MemberPromote"} {
			require.Regexp(t, `"certificate":"[^"]+".*"method":"`+method+`".*"automatic":true.*"outcome":"ok"`, c.Output(t))
		}
	})
}

func TestWipedMajorityWaits(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		all[0].stop(syscall.SIGTERM)
		for _, m := range all[1:].wipe().start(all) {
			m.waits("a does not answer and may have data")
		}
		all[0].start(all)
		all[1].await("has data, but its cluster has no leader")
		all[0].stop(syscall.SIGTERM).start(all, "--force-new-cluster", "--election-timeout=500")
		all.whole()
	})
}

func TestDamagedMembersRejoin(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		a, b, c := all[0], all[1], all[2]
		walDir := t.TempDir()
		b.flags = append(b.flags, "--wal-dir", walDir)
		before := all.found().whole()

		c.stop(syscall.SIGTERM)
		garbage := bytes.Repeat([]byte("garbage!"), 8<<10)
		require.NoError(t, os.WriteFile(b.stop(syscall.SIGTERM).database(), garbage, 0o600))
		b.start(all).waits("no leader")
		require.Empty(t, b.setAside(), "the others are no quorum")
		c.start(all)
		require.NotEqual(t, before["b"], all.whole()["b"])
		kept, err := os.ReadFile(b.setAside()[0])
		require.NoError(t, err)
		require.Equal(t, garbage, kept)
		segments, _ := filepath.Glob(filepath.Join(walDir, "set-aside-*", "*.log"))
		require.NotEmpty(t, segments)

		// A running member finds a changed value when it saves a snapshot.
		value := strings.Repeat("fills pages of its own ", 1000)
		a.put("large", value)
		all.whole()
		require.NoError(t, a.defragment()) // commits it
		data, err := os.ReadFile(a.database())
		require.NoError(t, err)
		file, err := os.OpenFile(a.database(), os.O_WRONLY, 0)
		require.NoError(t, err)
		defer file.Close()
		for at := bytes.LastIndex(data, []byte(value)); at >= 0; at = bytes.LastIndex(data[:at], []byte(value)) { // free pages hold copies
			_, err = file.WriteAt([]byte("X"), int64(at))
			require.NoError(t, err)
		}
		_ = harness.SaveSnapshot(bounded(t), a.conn(), filepath.Join(t.TempDir(), "db"))
		a.await("moved aside")
		require.NotEqual(t, before["a"], all.whole()["a"])
	})
}

func TestSoleDamagedMemberExits(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a").found()
		require.NoError(t, os.Truncate(all[0].stop(syscall.SIGTERM).database(), 9000))
		require.Equal(t, 2, all[0].start(all).exitCode())
		require.Empty(t, all[0].setAside())
	})
}

func TestDuplicateMovedAndRemovedMembers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		before, c, twin := all.whole(), all[2], newMembers(t, "c")[0]
		withTwin := members{all[0], all[1], twin}
		twin.start(withTwin, "--initial-cluster-token=other").waits("another --initial-cluster-token")
		twin.stop(syscall.SIGTERM).start(withTwin).waits("may still be running")
		require.Zero(t, twin.stop(syscall.SIGTERM).exitCode())

		c.stop(syscall.SIGTERM).peer = twin.peer
		c.start(all)
		require.Equal(t, before, all.whole())

		c.stop(syscall.SIGTERM)
		all[0].removeMember(before["c"])
		c.start(all)
		require.NotEqual(t, before["c"], all.whole()["c"])
		require.Len(t, c.setAside(), 1)
	})
}

// The leader sends its snapshot so slowly that the member stays without data.
func TestJoiningMemberIsNotReady(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b")
		a, b := all[0], all[1]
		a.start(all[:1], "--snapshot-count=2", "--snapshot-catchup-entries=1", "--snapshot-send-bytes-per-second=1048576")
		value := make([]byte, 1<<20)
		rand.Read(value)
		for range 40 {
			a.put("key", string(value))
		}
		a.stop(syscall.SIGTERM).start(all[:1], "--snapshot-count=2", "--snapshot-catchup-entries=1", "--snapshot-send-bytes-per-second=1048576")
		a.put("key", "the log is truncated")
		unready := func() {
			b.await(`"leader changed"`)
			for _, path := range []string{"/health", "/health?serializable=true", "/readyz"} {
				code, body := framework.Get(t, b.client+path)
				require.Equal(t, http.StatusServiceUnavailable, code, path)
				require.Contains(t, body, "joining the cluster")
			}
			health, err := healthpb.NewHealthClient(b.conn()).Check(bounded(t), &healthpb.HealthCheckRequest{})
			require.NoError(t, err)
			require.Equal(t, healthpb.HealthCheckResponse_NOT_SERVING, health.GetStatus())
			require.NotContains(t, b.output(), "holdfast: ready")
		}
		b.start(all)
		unready()
		b.stop(syscall.SIGKILL).start(all, auto+"=false", "--initial-cluster-state=existing")
		unready()

		b.stop(syscall.SIGKILL)
		a.stop(syscall.SIGTERM).start(all[:1])
		b.start(all)
		all.whole()
		require.Equal(t, 1, strings.Count(a.output(), "member list changed automatically"), "the interrupted join resumes with the promotion")
	})
}
