package robustness

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/history"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

const (
	// fullTimeout bounds how long a member whose disk is full may go on with the room that it had taken before.
	fullTimeout = 2 * time.Minute
	// exitStorage is how a process ends that cannot store.
	exitStorage = 2
)

// fullDisk fills the disk of one member, which takes only itself out: it reports the cause, does not
// lead, survives a restart on the full disk and catches up when it has space. The others continue,
// without an alarm. If its log needs a new segment before it notices, it exits with the code of a
// storage failure and logs why. etcd always exits.
func fullDisk(t *testing.T, r *run, rng *rand.Rand) {
	n := r.node(t, r.disk.of)
	r.disk.fill(t)
	c := r.dial(t, "filler"+r.Now().String(), r.Endpoints()...)
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), fullTimeout)
	defer cancel()
	said := len(r.Output(t))
	for r.runs(n.name) && !n.steppedOut(ctx) {
		require.NoError(t, ctx.Err(), "%s goes on with a full disk", n.name)
		r.putLarge(ctx, c)
		r.last(t, pollPause)
	}
	r.progress(t, "with a full disk on "+n.name, n.name)
	require.False(t, noSpace(ctx, c), "one member's disk raises no alarm")
	if r.runs(n.name) && !r.failing(t, n.name, said) {
		t.Logf("  kill -9 of %s and restart on the full disk", n.name)
		r.Kill(t, n.name, syscall.SIGKILL)
		r.Launch(t, n.name)
		for !n.steppedOut(ctx) {
			require.NoError(t, ctx.Err(), "%s does not start on a full disk", n.name)
			r.last(t, pollPause)
		}
	}
	r.last(t, duration(rng, downShortest, downLongest))
	r.disk.free(t)
	r.last(t, time.Second) // in which what failed before shows
	for r.runs(n.name) && r.failing(t, n.name, said) {
		require.NoError(t, ctx.Err(), "%s has failed and does not end", n.name)
		r.last(t, pollPause)
	}
	if r.runs(n.name) {
		r.AwaitReady(t, n.name)
	} else {
		r.endedFull(t, n.name, said)
		r.Start(t, n.name)
	}
	r.caughtUpNode(t, n, r.Newest())
}

// steppedOut reports whether the member says that it is low on disk space, and another one leads.
func (n *node) steppedOut(ctx context.Context) bool {
	bounded, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	status, err := n.status(bounded)
	return err == nil && status.GetLeader() != 0 && status.GetLeader() != n.id &&
		strings.Contains(strings.Join(status.GetErrors(), "\n"), "low on disk space")
}

// failing reports whether a member has logged a fatal error. It exits after handing over what it
// can.
func (r *run) failing(t *testing.T, name string, said int) bool {
	t.Helper()
	text := r.Output(t)[said:]
	return lineWith(text, name, "database commit failed") != "" || lineWith(text, name, "cannot go on") != ""
}

// noSpace reports whether the NOSPACE alarm is raised.
func noSpace(ctx context.Context, c workload.Client) bool {
	bounded, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := c.AlarmList(bounded)
	return err == nil && slices.ContainsFunc(list.Alarms, func(m *pb.AlarmMember) bool { return m.GetAlarm() == pb.AlarmType_NOSPACE })
}

// callTimeout bounds one call, which may meet an election.
const callTimeout = 10 * time.Second

// endedFull checks how a member ended that could not store.
func (r *run) endedFull(t *testing.T, name string, said int) {
	t.Helper()
	text := r.Output(t)[said:]
	line := lineWith(text, name, "no space left on device")
	t.Logf("  %s ended with exit code %d: %s", name, r.ExitCode(t, name), line)
	if !r.oracle() {
		require.Equal(t, exitStorage, r.ExitCode(t, name), "exit code of %s", name)
		require.NotEmpty(t, line, "%s must say what was wrong", name)
		require.NotContains(t, text, "goroutine ", "no stack trace")
	}
}

func (r *run) runs(name string) bool {
	return slices.Contains(r.Running(), name)
}

// putLarge makes the member need more room soon.
func (r *run) putLarge(ctx context.Context, c workload.Client) {
	const valueBytes = 256 << 10
	r.Do(ctx, c, history.Request{Then: []history.Action{{
		Kind: history.Put, Key: "large", Value: c.Name + r.Now().String() + strings.Repeat("x", valueBytes),
	}}})
}

// lineWith is the last line of a process that holds the words.
func lineWith(text, name, words string) (found string) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, name+" ") && strings.Contains(line, words) {
			found = strings.TrimSpace(line)
		}
	}
	return found
}

// caughtUpNode waits until a node has applied all up to the revision.
func (r *run) caughtUpNode(t *testing.T, n *node, revision int64) {
	t.Helper()
	ctx, cancel := r.withTimeout(t.Context(), recoverTimeout)
	defer cancel()
	for {
		applied, err := n.applied(ctx)
		if err == nil && applied >= revision {
			return
		}
		require.NoError(t, ctx.Err(), "%s does not catch up to %d: %v", n.name, revision, err)
		r.last(t, pollPause)
	}
}
