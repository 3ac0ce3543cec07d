package bus

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/bus"
)

// Credentials in the settings prove nothing, because a server without users ignores them.
func TestARestrictedClusterUsesOnlyAServerThatDemandsCredentials(t *testing.T) {
	files := makeCerts(t)
	nats := files.files("nats")
	for name, c := range map[string]struct {
		server, url string
		tls, used   bool
	}{
		"no users":             {url: "nats://user:password@"},
		"a password":           {server: "authorization {user: me, password: mine}", url: "nats://me:mine@", used: true},
		"a client certificate": {server: mutualTLS(nats), url: "tls://", tls: true, used: true},
		"an unused certificate": {
			server: "tls {cert_file: \"" + nats.CertFile + "\", key_file: \"" + nats.KeyFile + "\"}", url: "tls://", tls: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			s.configure(t, c.server)
			s.start(t)
			config := bus.NATSConfig{URL: c.url + s.address}
			if c.tls {
				config.TLS = loadTLS(t, files.files("watch-hub"))
			}
			other := dial(t, config).awaitConnected(t)
			var restricted atomic.Bool
			config.Restricted = restricted.Load
			own := dial(t, config).awaitConnected(t)
			require.False(t, bus.Exposed(own.Bus))
			restricted.Store(true)
			require.Equal(t, !c.used, bus.Exposed(own.Bus))

			// Lease events always pass. The one that follows a change shows that the change has arrived, if it ever does.
			changes, events := bus.ChangesSubject(1), bus.LeaseEventsSubject(1)
			gotChanges, gotEvents := own.subscribe(t, changes), own.subscribe(t, events)
			require.Eventually(t, func() bool {
				_ = other.Publish(changes, nil, nil)
				_ = other.Publish(events, nil, nil)
				return len(gotEvents) > 2 && (len(gotChanges) > 0 || !c.used)
			}, waitTimeout, tick)
			require.Equal(t, c.used, len(gotChanges) > 0)
		})
	}
}
