package dev

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOneClusterGetsThePreferredPort(t *testing.T) {
	ctx, first, second := t.Context(), &ports{ip: loopback}, &ports{ip: loopback}
	var preferred int
	require.NoError(t, (&ports{ip: loopback}).fill(ctx, &preferred))

	server, err := new(net.ListenConfig).Listen(ctx, "tcp", address(loopback, preferred))
	require.NoError(t, err)
	require.False(t, first.claim(ctx, preferred), "another program has the port")
	require.NoError(t, server.Close())

	require.True(t, first.claim(ctx, preferred))
	defer first.claims[preferred].Close()
	require.False(t, second.claim(ctx, preferred), "although nothing listens yet")

	first.spare = []int{preferred}
	seen := map[int]bool{0: true, preferred: true}
	for range 3 * membersMax {
		var port int
		require.NoError(t, first.fill(ctx, &port))
		require.False(t, seen[port], port)
		seen[port] = true
	}
}
