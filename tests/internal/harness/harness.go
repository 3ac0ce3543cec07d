// Package harness has the steps that many suites take on a framework.Cluster: finding and moving the
// leader, reading metrics, running commands and cutting links. All of them work on real processes and
// in simulated time, and fail the test if they cannot finish.
package harness

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

const (
	// timeout limits each step. It is not a bound under test.
	timeout = 30 * time.Second
	poll    = 100 * time.Millisecond
)

// Await repeats an attempt until it returns no error. Each attempt gets a context with a deadline.
func Await(tb testing.TB, attempt func(context.Context) error) {
	tb.Helper()
	const attemptTimeout = 10 * time.Second
	require.EventuallyWithT(tb, func(c *assert.CollectT) {
		ctx, cancel := context.WithTimeout(tb.Context(), attemptTimeout)
		defer cancel()
		assert.NoError(c, attempt(ctx))
	}, timeout, poll)
}

// Holdfast runs a command of the program holdfast, and returns both of its streams and its exit code.
func Holdfast(tb testing.TB, args ...string) (output string, exitCode int) {
	tb.Helper()
	const commandTimeout = 3 * timeout // a resize waits for several changes of the member list
	ctx, cancel := context.WithTimeout(tb.Context(), commandTimeout)
	defer cancel()
	output, err := launch.CombinedOutput(ctx, framework.Program(tb, "holdfast"), args...)
	return output, launch.ExitCode(err)
}

// Relayed returns options under which all traffic between the processes passes the returned network.
func Relayed(tb testing.TB) (framework.Options, *relay.Network) {
	tb.Helper()
	need.That(tb, world.Current() != nil || relay.Identifies(), "the links of real processes can be cut only on Linux")
	network := relay.New()
	tb.Cleanup(network.Close)
	return framework.Options{Via: func(tb testing.TB, name string, port int) int {
		tb.Helper()
		via, err := network.Listen(tb.Context(), name, fmt.Sprint("127.0.0.1:", port))
		require.NoError(tb, err)
		return via
	}}, network
}
