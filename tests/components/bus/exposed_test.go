package bus

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/bus"
)

// Credentials in the settings prove nothing, because a server without users ignores them. Nor does a server's claim
// that it demands them.
func TestARestrictedClusterUsesOnlyAServerThatDemandsCredentials(t *testing.T) {
	files := makeCerts(t)
	nats := files.files("nats")
	// guest returns the configuration of a server that admits a caller without credentials, with these permissions.
	guest := func(permissions string) string {
		const users = "authorization {users: [{user: me, password: mine}, {user: guest, permissions: {%s}}]}"
		return fmt.Sprintf(users, permissions) + "\nno_auth_user: guest"
	}
	const me = "nats://me:mine@"
	for name, c := range map[string]struct {
		server, url string
		tls, used   bool
	}{
		"no users":             {url: "nats://user:password@"},
		"a password":           {server: "authorization {user: me, password: mine}", url: "nats://me:mine@", used: true},
		"a client certificate": {server: mutualTLS(nats), url: "tls://", tls: true, used: true},
		"only a system account": {
			server: "accounts {$SYS {users: [{user: admin, password: secret}]}}", url: "nats://",
		},
		"a guest":                  {server: guest(`publish: ">", subscribe: ">"`), url: me},
		"a guest that only reads":  {server: guest(`publish: "other.>", subscribe: "holdfast.*.changes"`), url: me},
		"a guest that only writes": {server: guest(`publish: "holdfast.*.leases", subscribe: "other.>"`), url: me},
		"a guest of other subjects": {
			server: guest(`publish: "other.>", subscribe: ["other.>", "holdfast.*.lease.events"]`), url: me, used: true,
		},
		"an optional certificate": {
			server: strings.Replace(mutualTLS(nats), "verify: true", "verify: optional", 1), url: "tls://", tls: true,
		},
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
