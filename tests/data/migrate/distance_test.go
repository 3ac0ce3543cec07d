package migrate

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	links "github.com/holdfastdb/holdfast/tests/internal/relay"
)

// far returns an endpoint of a side that is a round trip of 1 s away.
func far(t *testing.T, s *side) string {
	t.Helper()
	network := links.New()
	t.Cleanup(network.Close)
	network.Inject(links.Fault{To: "far", Distance: time.Second / 2})
	port, err := network.Listen(t.Context(), "far", strings.TrimPrefix(s.Endpoints()[0], "http://"))
	require.NoError(t, err)
	return fmt.Sprint("http://127.0.0.1:", port)
}

func TestFarFromBothSides(t *testing.T) {
	t.Parallel()
	near := between(startEtcd(t, framework.Options{}), newSide(t, framework.Standalone(t, framework.Options{})))
	const ttl = 15
	near.source.grant(t, 1, ttl)
	stop := keepAlive(t, near.source, 1)
	near.source.put(t, "held", "", 1)
	m := near.through(far(t, near.source), far(t, near.target))
	run := m.start(t, "run", "--command-timeout=10s")
	run.Await(t, "following the source")
	m.start(t, "cutover", "--command-timeout=10s", "--fence-timeout=30s").succeeds(t)
	near.requireEqual(t)

	run.Await(t, "the cutover has finished")
	require.Never(t, func() bool { return strings.Contains(run.Output(), "does not respond") }, ttl*time.Second, poll)
	renewed := stop()
	await(t, "the lease to expire on the target", func() bool { return !m.target.has(t, "held") })
	require.GreaterOrEqual(t, time.Since(renewed), ttl*time.Second)
	require.Contains(t, run.succeeds(t), "the migration is complete")
}
