package peers_test

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
)

// The scheme of a peer URL reaches the network, so an https URL is never dialed in plaintext.
func TestClientKeepsTheScheme(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	url := "https://" + listener.Addr().String()
	_, err = peers.Client{}.Topology(t.Context(), url)
	require.ErrorContains(t, err, url)
}
