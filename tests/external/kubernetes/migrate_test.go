package kubernetes

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// TestLiveMigration moves a running API server from etcd to Holdfast by the steps of docs/migration.md.
func TestLiveMigration(t *testing.T) {
	onBothShapes(t, func(t *testing.T, start starter) {
		source := startStore(t, framework.EtcdCluster, framework.Options{})
		target := startStore(t, start, framework.Options{Credentials: source.Credentials})
		front := startBalancer(t, source)
		s := startSystem(t, source, front.endpoints)
		sides := slices.Concat(sideFlags(t, "--from", source), sideFlags(t, "--to", target))

		s.requireUninterrupted(t, func() {
			run := framework.StartProcess(t, runner.Process{
				Name: "migrate", Path: framework.Program(t, "holdfast"),
				Args: append([]string{"migrate", "run", "--temp-dir", t.TempDir()}, sides...),
			})
			awaitFollowing(t, sides)
			s.compact(t) // the target must not compact further than the source
			holdfast(t, append([]string{"migrate", "cutover", "--yes", "--temp-dir", t.TempDir()}, sides...)...)

			front.moveTo(t, target)
			s.store = target
			s.awaitProgress(t, "after the move")
			for _, name := range source.members() {
				source.Kill(t, name, syscall.SIGKILL)
			}
			require.Zero(t, run.ExitCode(t, "migrate"))
		})
	})
}

// sideFlags returns the flags that connect a migrate command to one side, "--from" or "--to".
func sideFlags(t *testing.T, side string, s *store) []string {
	t.Helper()
	return append(renamed(s.TLSFlags(t, "operator"), side+"-cacert", side+"-cert", side+"-key"), side, strings.Join(s.Endpoints(), ","))
}

func awaitFollowing(t *testing.T, sides []string) {
	t.Helper()
	await(t, "the target to follow etcd", func() error {
		args := append([]string{"migrate", "status", "-w", "json"}, sides...)
		output, err := exec.CommandContext(t.Context(), framework.Program(t, "holdfast"), args...).Output()
		if err != nil {
			return fmt.Errorf("%w: %s", err, output)
		}
		var status struct{ Phase string }
		require.NoError(t, json.Unmarshal(output, &status))
		if status.Phase != "following" {
			return fmt.Errorf("the phase is %q", status.Phase)
		}
		return nil
	})
}
