package status

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// disagree is part of the finding for endpoints of several clusters or generations.
const disagree = "different clusters or generations"

// side returns the pattern of the line that describes the cluster behind one endpoint.
func side(t *testing.T, endpoint, details string) string {
	t.Helper()
	return `^failed: At ` + framework.HostPort(t, endpoint) + `: cluster [0-9a-f]+, ` + details
}

// awaitSides waits until `holdfast status` reports the sides and nothing else.
func awaitSides(t *testing.T, endpoints []string, sides ...string) {
	t.Helper()
	first := fmt.Sprintf(`\Afailed: The endpoints belong to %d %s.*\n  next: .*snapshot of each`, len(sides), disagree)
	require.NotRegexp(t, "ok: |note: ", awaitVerdict(t, strings.Join(endpoints, ","), 1, append(sides, first)...))
}

func TestEndpointsOfDifferentClusters(t *testing.T) {
	t.Parallel()
	a := framework.Standalone(t, framework.Options{})
	b := framework.Standalone(t, framework.Options{Build: framework.Released})
	_, err := a.Client(t).Put(t.Context(), "k", "v")
	require.NoError(t, err)
	endpoints := slices.Concat(a.Endpoints(), b.Endpoints())
	awaitSides(t, endpoints,
		side(t, endpoints[0], `generation began 20\d\d-.* UTC, voters s1 \(leader\), revision 2\b`),
		side(t, endpoints[1], `generation began .* UTC, voters s1 \(leader\), revision 1\b`))

	stdout, exitCode := runStatus(t, "-w", "json", "--endpoints", strings.Join(endpoints, ","))
	require.Equal(t, 1, exitCode)
	var printed struct {
		Findings []struct{ Severity, Text string }
	}
	require.NoError(t, json.Unmarshal([]byte(stdout), &printed))
	require.Len(t, printed.Findings, 3)
	require.Equal(t, "failed", printed.Findings[0].Severity)
	require.Contains(t, printed.Findings[0].Text, disagree)
}

// The cluster ID stays the same.
func TestEndpointsOfTwoForcedClusters(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		for _, name := range c.Processes() {
			c.Kill(t, name, syscall.SIGKILL)
		}
		for _, name := range []string{"s1", "s2"} {
			c.Restart(t, name, "--force-new-cluster=true")
			c.Kill(t, name, syscall.SIGTERM)
			c.Wait(t, name)
			c.Redefine(name, func(p *runner.Process) { p.Args = append(p.Args, "--force-new-cluster=false") })
		}
		c.Launch(t, "s1")
		c.Launch(t, "s2")
		awaitSides(t, c.Endpoints(),
			side(t, c.ClientURL("s1"), `.*voters s1 \(leader\)`), side(t, c.ClientURL("s2"), `.*voters s2 \(leader\)`))
	})
}

// The copy has the original's cluster ID, generation and member ID.
func TestEndpointsOfAClusterAndItsCopy(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		original := framework.Standalone(t, framework.Options{})
		original.Kill(t, "s1", syscall.SIGTERM)
		original.Wait(t, "s1")
		data := t.TempDir()
		require.NoError(t, os.CopyFS(filepath.Join(data, "s1"), os.DirFS(filepath.Join(original.Data, "s1"))))
		copied := framework.Standalone(t, framework.Options{Data: data})
		original.Launch(t, "s1")
		endpoints := slices.Concat(original.Endpoints(), copied.Endpoints())
		awaitSides(t, endpoints, side(t, endpoints[0], `.*voters s1 \(leader\)`), side(t, endpoints[1], `.*voters s1 \(leader\)`))
	})
}

func TestEndpointsOfOneClusterAgree(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		agrees := func() string {
			began := time.Now()
			stdout, _ := runStatus(t, "--command-timeout=1m", "--endpoints", strings.Join(c.Endpoints(), ","))
			require.Contains(t, stdout, "\nNAME ")
			require.NotContains(t, stdout, disagree)
			require.Less(t, time.Since(began), timeout)
			return stdout
		}

		client := c.Client(t)
		list, err := client.MemberList(t.Context())
		require.NoError(t, err)
		moved := make(chan struct{})
		go func() {
			defer close(moved)
			for i := range 12 {
				moveLeader(t, c, list.Members[i%len(list.Members)].ID)
			}
		}()
		defer func() { <-moved }()
		for done := false; !done; {
			agrees()
			select {
			case <-moved:
				done = true
			default:
			}
		}

		c.Kill(t, "s1", syscall.SIGSTOP)
		defer c.Kill(t, "s1", syscall.SIGCONT)
		require.Contains(t, agrees(), "warning: Not compared with the other endpoints: "+framework.HostPort(t, c.ClientURL("s1")))
	})
}
