package dev

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOneClusterGetsThePreferredPort(t *testing.T) {
	ctx, first, second := t.Context(), &ports{ip: loopback}, &ports{ip: loopback}
	preferred, err := (&ports{ip: loopback}).take(ctx, 0)
	require.NoError(t, err)

	server, err := new(net.ListenConfig).Listen(ctx, "tcp", address(loopback, preferred))
	require.NoError(t, err)
	require.False(t, first.claimDefaults(ctx, preferred), "another program has the port")
	require.NoError(t, server.Close())

	require.True(t, first.claimDefaults(ctx, preferred))
	defer first.claim.Close()
	require.False(t, second.claimDefaults(ctx, preferred), "although nothing listens yet")
	port, err := first.take(ctx, preferred)
	require.NoError(t, err)
	require.Equal(t, preferred, port)

	seen := map[int]bool{0: true, preferred: true}
	for range 3 * membersMax {
		port, err := second.take(ctx, preferred)
		require.NoError(t, err)
		require.False(t, seen[port], port)
		seen[port] = true
	}
}
