// Package hosttest lets the tests of one service use the network in simulated time.
//
// It is for tests that read the internals of a service or surround it with fakes, and that run under the race
// detector. A test that needs neither belongs in a suite of the module tests, whose simulation also has the
// other services and more faults.
package hosttest

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// Install gives the tests that call testutil.Simulate a host whose network is in memory. Simulated time
// stands still during a disk sync. All other tests keep the real host. Call it from TestMain.
//
// Each read from a connection takes latency. Simulated time stands still while a goroutine waits for a mutex,
// so latency must be 0 for code that holds one during a call.
func Install(latency time.Duration) {
	machine, network := host.Current(), &network{latency: latency}
	bubbleBegins := time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
	simulated := &host.Host{
		Dial: network.dial, Listen: network.listen, Resolver: machine.Resolver, Name: machine.Name, Now: machine.Now,
		Uptime: func() time.Duration { return time.Hour + time.Since(bubbleBegins) },
		Sync:   machine.Sync, Statfs: machine.Statfs, CPUTime: func() time.Duration { return 0 }, ProcDir: os.DevNull,
		FreeMemory: func() {},
	}
	host.Replace(func() *host.Host {
		if time.Since(bubbleBegins) < 365*24*time.Hour {
			return simulated
		}
		return machine
	})
}

// Listen listens for TCP connections on the caller's host. The address is an IP address with a port, which may be 0.
func Listen(t *testing.T, address string) net.Listener {
	t.Helper()
	listener, err := host.Current().Listen(&net.ListenConfig{}, t.Context(), "tcp", address)
	require.NoError(t, err)
	return listener
}
