package lifecycle_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// journal notes what happened, in order.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) note(line string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, line)
}

// part returns a part that records every call and runs until it is cancelled.
func (j *journal) part(name string) lifecycle.Part {
	return lifecycle.Part{
		Name:  name,
		Start: func(context.Context) error { j.note("start " + name); return nil },
		Run:   func(ctx context.Context) error { <-ctx.Done(); j.note("end " + name); return ctx.Err() },
		Stop:  func(context.Context) error { j.note("stop " + name); return nil },
	}
}

var discard = slog.New(slog.DiscardHandler)

func stateOf(t *testing.T, g *lifecycle.Group, name string) lifecycle.State {
	t.Helper()
	s, ok := g.State(name)
	require.True(t, ok)
	return s
}

func awaitRunning(t *testing.T, g *lifecycle.Group, name string) {
	t.Helper()
	require.Eventually(t, func() bool {
		state, _ := g.State(name)
		return state == lifecycle.Running
	}, time.Minute, time.Millisecond)
}

func TestStartsInOrderAndStopsInReverse(t *testing.T) {
	var j journal
	g := lifecycle.NewGroup(discard, 0, j.part("a"), j.part("b"), lifecycle.Part{Name: "idle"}, j.part("c"))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	require.Equal(t, lifecycle.New, stateOf(t, g, "b"))
	go func() { ended <- g.Run(ctx) }()
	awaitRunning(t, g, "c")
	require.Equal(t, lifecycle.Running, stateOf(t, g, "b"))
	cancel()
	require.NoError(t, <-ended)
	require.Equal(t, []string{
		"start a", "start b", "start c",
		"stop c", "end c", "stop b", "end b", "stop a", "end a",
	}, j.lines)
	require.Equal(t, lifecycle.Stopped, stateOf(t, g, "b"))
	_, ok := g.State("nobody")
	require.False(t, ok)
}

func TestOneFailingStopsAll(t *testing.T) {
	var j journal
	boom := failure.New(failure.Storage, "boom")
	bad := j.part("b")
	bad.Run = func(context.Context) error { return boom }
	g := lifecycle.NewGroup(discard, 0, j.part("a"), bad)
	err := g.Run(t.Context())
	require.ErrorIs(t, err, boom)
	require.Equal(t, failure.ExitStorage, failure.ExitCode(err))
	require.Equal(t, []string{"start a", "start b", "stop b", "stop a", "end a"}, j.lines)
	require.Equal(t, lifecycle.Failed, stateOf(t, g, "b"))
	require.Equal(t, lifecycle.Stopped, stateOf(t, g, "a"))
}

func TestFailedStartStopsWhatRuns(t *testing.T) {
	var j journal
	boom := errors.New("boom")
	bad := j.part("b")
	bad.Start = func(context.Context) error { return boom }
	g := lifecycle.NewGroup(discard, 0, j.part("a"), bad, j.part("c"))
	err := g.Run(t.Context())
	require.ErrorIs(t, err, boom)
	require.EqualError(t, err, "b: boom")
	require.Equal(t, []string{"start a", "stop a", "end a"}, j.lines)
	require.Equal(t, lifecycle.New, stateOf(t, g, "c"))
}

func TestFailureEndsTheStartOfOthers(t *testing.T) {
	boom := errors.New("boom")
	g := lifecycle.NewGroup(discard, 0,
		lifecycle.Part{Name: "a", Run: func(context.Context) error { return boom }},
		lifecycle.Part{Name: "b", Start: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }})
	require.EqualError(t, g.Run(t.Context()), "a: boom")
}

func TestSignalWhileStartingIsNoFailure(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	g := lifecycle.NewGroup(discard, 0,
		lifecycle.Part{Name: "a", Start: func(ctx context.Context) error { cancel(); <-ctx.Done(); return ctx.Err() }})
	require.NoError(t, g.Run(ctx))
}

func TestPartThatIsDoneStopsNobody(t *testing.T) {
	var j journal
	done := j.part("once")
	done.Run = func(context.Context) error { return nil }
	g := lifecycle.NewGroup(discard, 0, done, j.part("b"))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	awaitRunning(t, g, "b")
	cancel()
	require.NoError(t, <-ended)
}

func TestStopIsBounded(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		release := make(chan struct{})
		var j journal
		hangs := lifecycle.Part{Name: "hangs", Run: func(context.Context) error { <-release; return nil }}
		g := lifecycle.NewGroup(discard, 3*time.Second, j.part("a"), hangs)
		ctx, cancel := context.WithCancel(t.Context())
		cancelAt := time.AfterFunc(time.Second, cancel)
		defer cancelAt.Stop()
		begin := time.Now()
		err := g.Run(ctx)
		require.ErrorContains(t, err, "hangs did not stop in time")
		require.Equal(t, 4*time.Second, time.Since(begin))
		require.Contains(t, j.lines, "end a", "the others are stopped all the same")
		require.Equal(t, lifecycle.Stopped, stateOf(t, g, "a"))
		close(release)
		synctest.Wait()
	})
}

// A Stop that waits for another process, such as a leader's for its successor, may use all its time.
func TestRunMayEndAfterAStopThatTookAllTheTime(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		slow := lifecycle.Part{
			Name: "slow",
			Stop: func(ctx context.Context) error { <-ctx.Done(); return nil },
			Run:  func(ctx context.Context) error { <-ctx.Done(); time.Sleep(100 * time.Millisecond); return nil },
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.NoError(t, lifecycle.NewGroup(discard, 3*time.Second, slow, slow).Run(ctx))
	})
}

func TestErrorsWhileStoppingAreReturned(t *testing.T) {
	var j journal
	a, b := j.part("a"), j.part("b")
	a.Stop = func(context.Context) error { return failure.New(failure.Storage, "close") }
	b.Run = func(context.Context) error { return errors.New("first") }
	err := lifecycle.NewGroup(discard, 0, a, b).Run(t.Context())
	require.Equal(t, failure.ExitStorage, failure.ExitCode(err))
	require.Regexp(t, "^b: first\n", err.Error())
}
