package network

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

func TestWarningAboutAnExpiringCertificate(t *testing.T) {
	peer, _ := signedBy(t, must(certs.NewAuthority(certs.Request{CommonName: "root", Validity: time.Hour})))
	n := configured(t, config.TLS{Peer: peer}, "")
	must(n.ListenPeers(t.Context(), config.NewURLs(config.Listen, "https://127.0.0.1:0")))
	require.Len(t, n.Warnings(), 1)
	require.Contains(t, n.Warnings()[0], peer.TrustedCAFile+`" expires on `)
	require.Contains(t, n.stores.expiryWarnings(time.Now().Add(2 * time.Hour))[0], " expired on ")
	require.Empty(t, n.stores.expiryWarnings(time.Now().Add(-expiryNotice)))
}
