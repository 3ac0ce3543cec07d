package control_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/internal/control"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// socketPath is short enough for a socket, however long the test's name.
func socketPath(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "hf")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return filepath.Join(dir, "s")
}

// serve answers on path until the test ends; only n1 is known.
func serve(t *testing.T, path string) {
	t.Helper()
	l, err := control.Listen(t.Context(), path)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		control.Serve(ctx, l, func(_ context.Context, _ net.Conn, name string) (string, error) {
			if name != "n1" {
				return "", errors.New("no such process\nat all")
			}
			return "n1 pid 42", nil
		})
	}()
	t.Cleanup(func() { cancel(); <-done })
}

func TestAsk(t *testing.T) {
	path := socketPath(t)
	serve(t, path)
	reply, err := control.Ask(t.Context(), path, "n1")
	require.NoError(t, err)
	require.Equal(t, "n1 pid 42", reply)
	_, err = control.Ask(t.Context(), path, "n9")
	require.EqualError(t, err, "no such process; at all")
}

func TestAskWithoutCluster(t *testing.T) {
	_, err := control.Ask(t.Context(), socketPath(t), "n1")
	require.ErrorContains(t, err, "no cluster is running in this data directory")
}

func TestOneClusterPerSocket(t *testing.T) {
	path := socketPath(t)
	serve(t, path)
	_, err := control.Listen(t.Context(), path)
	require.ErrorContains(t, err, "a cluster is already running")
}

func TestSocketOfAKilledClusterIsReplaced(t *testing.T) {
	path := socketPath(t)
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	serve(t, path)
	_, err := control.Ask(t.Context(), path, "n1")
	require.NoError(t, err)
}
