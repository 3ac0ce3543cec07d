package operator

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// systemd stops a service of Type=notify that does not send READY=1 in time.
func TestEveryServiceNotifiesSystemd(t *testing.T) {
	dir, err := os.MkdirTemp("", "notify") // short enough for a socket
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "socket")})
	require.NoError(t, err)
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", systemd.LocalAddr().String())

	c := framework.Split(t, framework.Options{Without: []string{"hub2", "lease2", "proxy2"}})
	services := slices.DeleteFunc(c.Running(), func(name string) bool { return name == "nats" })
	require.NoError(t, systemd.SetReadDeadline(time.Now().Add(time.Minute)))
	for i := range services {
		message := make([]byte, 64)
		n, err := systemd.Read(message)
		require.NoError(t, err, "only %d of %v have notified", i, services)
		require.Equal(t, "READY=1", string(message[:n]))
	}
}
