package network

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// listenOnLoopback makes both wildcards mean 127.0.0.1. They still conflict, as they do on all interfaces.
func listenOnLoopback(t *testing.T) {
	t.Helper()
	system, wildcards := host.Current(), strings.NewReplacer("0.0.0.0", "127.0.0.1", "[::]", "127.0.0.1")
	listen := func(c *net.ListenConfig, ctx context.Context, network, address string) (net.Listener, error) {
		return system.Listen(c, ctx, network, wildcards.Replace(address))
	}
	local := &host.Host{Listen: listen, Now: system.Now, Uptime: system.Uptime, Resolver: system.Resolver}
	host.Replace(func() *host.Host { return local })
	t.Cleanup(func() { host.Replace(func() *host.Host { return system }) })
}

// onPort returns URLs in which PORT is the listener's port.
func onPort(l net.Listener, urls string) *config.URLs {
	port := fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
	return config.NewURLs(config.Listen, strings.ReplaceAll(urls, "PORT", port))
}

func TestBothWildcardsShareAListener(t *testing.T) {
	listenOnLoopback(t)
	for _, listen := range []func(*Network, context.Context, *config.URLs) ([]net.Listener, error){
		(*Network).Listen, (*Network).ListenPeers, (*Network).ListenMetrics,
	} {
		free := must(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))
		require.NoError(t, free.Close())
		n := configured(t, config.TLS{}, "")
		listeners, err := listen(n, t.Context(), onPort(free, "http://0.0.0.0:PORT,http://[::]:PORT"))
		require.NoError(t, err)
		require.Len(t, listeners, 1)
	}
}

func TestAConflictNamesTheProcessThatHasThePort(t *testing.T) {
	listenOnLoopback(t)
	n, other := configured(t, config.TLS{}, ""), configured(t, config.TLS{}, "")
	own := must(n.Listen(t.Context(), config.NewURLs(config.Listen, "http://127.0.0.1:0")))[0]
	for _, url := range []string{"http://0.0.0.0:PORT", "http://127.0.0.1:PORT", "http://localhost:PORT"} {
		_, err := n.ListenMetrics(t.Context(), onPort(own, url))
		require.ErrorContains(t, err, "this process already listens on "+own.Addr().String())
		_, err = other.ListenMetrics(t.Context(), onPort(own, url))
		require.ErrorContains(t, err, "stop the process that has it")
	}
}
