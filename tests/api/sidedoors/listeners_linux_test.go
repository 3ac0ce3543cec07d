package sidedoors

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
)

// listenersOf returns the TCP addresses on which a process listens.
func listenersOf(t *testing.T, pid int) (addresses []string) {
	t.Helper()
	const listening = 0x0a
	fs := must(procfs.NewDefaultFS())
	targets := strings.Join(must(must(fs.Proc(pid)).FileDescriptorTargets()), " ")
	v4 := must(fs.NetTCP()) //nolint:staticcheck // netlink is faster, but needs another library
	v6, _ := fs.NetTCP6()   //nolint:staticcheck // as above; the machine may have no IPv6
	for _, socket := range append(v4, v6...) {
		if socket.St != listening || !strings.Contains(targets, fmt.Sprintf("socket:[%d]", socket.Inode)) {
			continue
		}
		require.True(t, socket.LocalAddr.IsLoopback(), "process %d listens on %s", pid, socket.LocalAddr)
		addresses = append(addresses, net.JoinHostPort(socket.LocalAddr.String(), strconv.Itoa(int(socket.LocalPort))))
	}
	require.NotEmpty(t, addresses)
	return addresses
}
