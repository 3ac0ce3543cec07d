package operator

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// A SIGSEGV takes the path of every fatal runtime error. services/process tests panics.
func TestEveryProgramCrashesBySignal(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"holdfast", "consensus-node", "proxy", "watch-hub", "lease-service"} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			dir, ports := t.TempDir(), freePorts(t)
			client, peer, nodes := localURL(ports.Admin), localURL(ports.Peer), "--consensus-endpoints="+localURL(ports.Metrics)
			peers := []string{"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer}
			p := start(t, dir, nil, program, map[string][]string{
				"holdfast":       append([]string{"--listen-client-urls", client, "--advertise-client-urls", client}, peers...),
				"consensus-node": append([]string{"--listen-admin-urls", client}, peers...),
				"proxy":          {"--listen-client-urls", client, nodes},
				"watch-hub":      {"--listen-peer-urls", peer, nodes},
				"lease-service":  {"--listen-peer-urls", peer, nodes},
			}[program]...)
			p.Await(t, "starting "+program)
			require.NoError(t, p.Process.Signal(syscall.SIGSEGV))
			require.Equal(t, -1, p.ExitCode(t))
			status := p.ProcessState.Sys().(syscall.WaitStatus)
			require.Equal(t, syscall.SIGABRT, status.Signal())
			require.False(t, status.CoreDump())
			require.NoFileExists(t, filepath.Join(dir, "core"))
		})
	}
}
