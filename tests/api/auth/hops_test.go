package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const openHopWarning = "auth is enabled, but an inner hop is unauthenticated"

func noWarningWhileAuthIsOff(t *testing.T, s *system) {
	require.Empty(t, s.logLines(t, openHopWarning))
}

// Each process reports its own peer port and its connection to NATS. A proxy has neither.
func warningNamesEachOpenHop(t *testing.T, s *system) {
	for _, name := range s.ownProcesses() {
		if s.Ports[name].Peer == 0 {
			continue
		}
		s.awaitLog(t, name+" ", openHopWarning, localAddress(s.Ports[name].Peer))
		if s.split() {
			s.awaitLog(t, name+" ", openHopWarning, "NATS at ", "no TLS, no credentials")
		}
	}
}
