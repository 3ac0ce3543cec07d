package status

import (
	"fmt"
	"maps"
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
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// awaitEvent waits until `holdfast status --events` lists an event that matches, and returns all events.
func awaitEvent(t *testing.T, endpoint, pattern string) (events string) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		output, _ := runStatus(t, "--events", "--endpoints", endpoint)
		_, events, _ = strings.Cut(output, "EVENT\n")
		require.Regexp(ct, "(?m)  "+pattern+"$", events)
	}, timeout, poll)
	return events
}

// observed is longer than a member needs to notice the processes that run. The tests wait for it in simulated time.
const observed = 5 * time.Second

func TestEventsSayThatAMemberWentDownAndCameBack(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		endpoint := c.ClientURL("s1")
		time.Sleep(observed)
		require.NotRegexp(t, "down|back|stopped", awaitEvent(t, endpoint, "s1 started"))
		for round, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
			name := fmt.Sprint("s", round+2)
			c.Kill(t, name, signal)
			awaitEvent(t, endpoint, name+` \(\w+\) went down or became unreachable`)
			if signal == syscall.SIGKILL {
				c.Start(t, name)
			} else {
				c.Kill(t, name, syscall.SIGCONT)
			}
			awaitEvent(t, endpoint, name+` \(\w+\) came back`)
			time.Sleep(observed)
		}
		events := awaitEvent(t, endpoint, "s1 started")
		require.Equal(t, []int{2, 2}, []int{strings.Count(events, "went down"), strings.Count(events, "came back")}, events)
	})
}

func TestEventsSayThatAServiceWentDownAndCameBack(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{Without: []string{"lease2"}})
		endpoint := c.Endpoints()[0]
		time.Sleep(observed)
		require.NotRegexp(t, "down|back|stopped", awaitEvent(t, endpoint, "n1 started"))
		for _, p := range []struct {
			name, label, event string
			signal             syscall.Signal
		}{
			{"hub2", "watch-hub hub2", "went down or became unreachable", syscall.SIGKILL},
			{"proxy2", `proxy proxy2 at \S+`, "was stopped", syscall.SIGTERM},
			{"nats", "NATS", "went down or became unreachable", syscall.SIGKILL},
		} {
			c.Kill(t, p.name, p.signal)
			c.Wait(t, p.name)
			awaitEvent(t, endpoint, p.label+" "+p.event)
			c.Start(t, p.name)
			awaitEvent(t, endpoint, p.label+" came back")
		}
	})
}

func TestAFullQuotaWithoutHistoryGetsNoAdviceToCompact(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{Args: []string{"--quota-backend-bytes=2000000"}})
		client := c.Client(t)
		var err error
		for i := 0; err == nil; i++ {
			_, err = client.Put(t.Context(), fmt.Sprint("k", i), strings.Repeat("v", 50_000))
		}
		require.ErrorIs(t, err, rpctypes.ErrNoSpace)
		require.NotContains(t, awaitVerdict(t, c.Endpoints()[0], 1, `\Afailed: Writes are refused.*\n  next: .*delete keys`), "ctl compact")

		_, err = client.Delete(t.Context(), "k1", clientv3.WithPrefix())
		require.NoError(t, err)
		awaitVerdict(t, c.Endpoints()[0], 1, `\Afailed: Writes are refused.*\n  next: Drop the history`)
	})
}

func TestABackupsPollsAreNoLoad(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		launch.Start(t, exec.Command(framework.Program(t, "holdfast"), "backup", "run", "--endpoints", endpoint, "--to", t.TempDir()), timeout)
		awaitVerdict(t, endpoint, 0, ` backup .* healthy$`)
		time.Sleep(70 * time.Second) // in simulated time, until the calls of the backup's start have left the statistics
		client := c.Client(t)
		_, err := client.Get(t.Context(), "", clientv3.WithPrefix())
		require.NoError(t, err)
		_, err = client.Put(t.Context(), "/app/key", "value")
		require.NoError(t, err)
		time.Sleep(10 * time.Second) // a period is reported once it is complete

		response, err := statusv1.NewUsageClient(client.ActiveConnection()).Load(t.Context(), &statusv1.LoadRequest{Details: true})
		require.NoError(t, err)
		const recentPeriods = 8 // of 5 s
		var prefixes, methods []string
		for _, prefix := range response.GetLoad().GetPrefixes() {
			prefixes = append(prefixes, string(prefix.GetPrefix()))
		}
		for _, period := range response.GetLoad().GetPeriods()[:recentPeriods] {
			methods = slices.AppendSeq(methods, maps.Keys(period.GetMethods()))
		}
		require.Equal(t, []string{"/app/"}, prefixes)
		require.ElementsMatch(t, []string{"Range", "Put"}, methods)
	})
}

func TestADefragmentationThatCannotWriteSaysWhy(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		var dir string
		c := framework.Standalone(t, framework.Options{Before: func(_ testing.TB, _ string, flags []string) {
			dir = flags[slices.Index(flags, "--data-dir")+1]
		}})
		// Permissions do not stop root, but a directory in the place of the copy does.
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "member", "snap", "db.defrag", "other"), 0o700))
		_, err := c.Client(t).Defragment(t.Context(), c.Endpoints()[0])
		require.ErrorContains(t, err, "the defragmentation cannot write its copy of the database: ")
		require.ErrorContains(t, err, "directory")
	})
}
