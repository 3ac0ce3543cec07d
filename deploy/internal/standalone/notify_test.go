package standalone

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
)

// etcd's unit has Type=notify, and systemd stops a service that does not send READY=1 in time.
func TestSystemdIsNotifiedOfReadiness(t *testing.T) {
	dir, err := os.MkdirTemp("", "notify") // the path of t.TempDir is too long for a socket on macOS
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	sockets := map[string]string{"path": filepath.Join(dir, "notify")}
	if runtime.GOOS == "linux" { // no other system has abstract sockets
		sockets["abstract"] = "@" + dir
	}
	for name, socket := range sockets {
		t.Run(name, func(t *testing.T) {
			systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
			require.NoError(t, err)
			defer func() { require.NoError(t, systemd.Close()) }()
			t.Setenv("NOTIFY_SOCKET", socket)

			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			var stderr bytes.Buffer
			go func() {
				ended <- newSettings().program(announce).Main(ctx, config.Source{Args: []string{
					"--data-dir", t.TempDir(),
					"--listen-client-urls", "http://127.0.0.1:0", "--advertise-client-urls", "http://127.0.0.1:1",
					"--listen-peer-urls", "http://127.0.0.1:0", "--initial-advertise-peer-urls", "http://127.0.0.1:2",
				}}, io.Discard, &stderr)
			}()
			defer func() { stop(); require.NoError(t, <-ended, stderr.String()) }()

			require.NoError(t, systemd.SetReadDeadline(time.Now().Add(20*time.Second)))
			message := make([]byte, 100)
			n, err := systemd.Read(message)
			require.NoError(t, err)
			require.Equal(t, "READY=1", string(message[:n]))
		})
	}
}
