package robustness

import (
	"context"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

// guest is a user that may read only a key that no client writes.
const guest = "guest"

// addUsers adds the guest and the admin, and enables authentication.
func (s *system) addUsers(t *testing.T) {
	t.Helper()
	ctx, client := t.Context(), s.ClientAs(t, root, s.Endpoints()[0])
	must := func(_ any, err error) { require.NoError(t, err) }
	must(client.UserAdd(ctx, guest, password(guest)))
	must(client.RoleAdd(ctx, guest))
	must(client.RoleGrantPermission(ctx, guest, guest, "", clientv3.PermissionType(clientv3.PermRead)))
	must(client.UserGrantRole(ctx, guest, guest))
	must(client.UserAdd(ctx, admin, password(admin)))
	must(client.UserGrantRole(ctx, admin, root))
	s.enableAuth(t)
	s.token = nil // certificates stay valid through restores and while auth is disabled
}

// setAuth enables or disables authentication through any endpoint that works.
func (x *trial) setAuth(t *testing.T, enabled bool) {
	t.Helper()
	if enabled == x.authEnabled {
		return
	}
	m, begun, auth := x.monitor, x.Now(), pb.NewAuthClient(x.client.ActiveConnection())
	m.locked(func() { m.authSince = never })
	var response *pb.AuthEnableResponse
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		ctx, cancel := context.WithTimeout(t.Context(), workload.OpTimeout)
		defer cancel()
		var err error
		if enabled {
			response, err = auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
		} else {
			_, err = auth.AuthDisable(ctx, &pb.AuthDisableRequest{})
		}
		assert.NoError(c, err)
	}, changeTimeout, changePause)
	if x.authEnabled = enabled; enabled {
		require.Positive(t, response.GetHeader().GetRevision())
		m.locked(func() { m.authSince, m.authAfter = m.now, response.GetHeader().GetRevision() })
		x.enablings = append(x.enablings, trouble{begun, x.Now()})
	}
}

// reenableAuth enables authentication while clients without permissions are watching, optionally during
// a link fault that leaves one endpoint working.
func reenableAuth(t *testing.T, x *trial, args []string) {
	x.setAuth(t, false)
	x.monitor.observe(recent)
	for usable := args[0] == "healthy" || len(x.catalog.links) == 0; !usable; {
		x.outage.heal()
		pick(x.rng, x.catalog.links).begin(t, x.outage, x.rng)
		x.monitor.locked(func() {
			s := x.monitor.situation()
			usable = slices.ContainsFunc(x.Endpoints(), func(url string) bool { return s.reach(x.serving[url]) == intact })
		})
	}
	x.setAuth(t, true)
	x.hold()
}

// rotate replaces the processes' certificates, and optionally the peer CA, in the manual's steps. After
// each step, the processes must be able to reconnect.
func rotate(t *testing.T, x *trial, args []string) {
	c := x.Credentials
	reconnect := func() {
		if !x.standalone() {
			x.Kill(t, "nats", syscall.SIGHUP)
		}
		x.hold() // as long as a reload may take
		for _, link := range oneWay(x.Processes(), x.Processes()) {
			resetConnections(x.outage, link)
		}
	}
	trust := func(bundle ...[]byte) {
		require.NoError(t, os.WriteFile(c.PeerCAFile, slices.Concat(bundle...), 0o600))
		reconnect()
	}
	renew := func(ca *certs.Authority, name, certFile, keyFile string) {
		pair, err := ca.Issue(certs.Request{CommonName: name, Hosts: []string{"127.0.0.1"}})
		require.NoError(t, err)
		require.NoError(t, pair.Write(certFile, keyFile))
	}
	if args[0] == "ca" {
		next, err := certs.NewAuthority(certs.Request{CommonName: "Next peer CA"})
		require.NoError(t, err)
		trust(c.PeerCA.Pair().Cert, next.Pair().Cert)
		c.PeerCA = next
	}
	renew(c.ClientCA, "holdfast-server", c.ServerCertFile, c.ServerKeyFile)
	renew(c.PeerCA, "holdfast-peer", c.PeerCertFile, c.PeerKeyFile)
	reconnect()
	if args[0] == "ca" {
		trust(c.PeerCA.Pair().Cert)
	}
	x.monitor.observe(recent + tick)
}
