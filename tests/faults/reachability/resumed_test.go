package reachability

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// hiddenRevocation is a way in which one site shows a revocation that another does not know of yet.
type hiddenRevocation struct {
	name  string
	flags []string
	// watcher is the index in sites.serving of the process that lacks the revocation.
	watcher int
	// show calls revoke, and returns once a client has seen its effect. read is a linearizable read of the user at the
	// other process. The test ends the faults that show leaves.
	show func(s *sites, revoke func(), read func() error)
}

// A watch with a start revision is answered at once, even if its proxy has yet to learn that the permission is gone.
func TestAResumedWatchGetsNoEventAfterARevocation(t *testing.T) {
	t.Parallel()
	for _, c := range []hiddenRevocation{
		{name: "a follower lags without early commits", flags: []string{"--early-commit=false"}, watcher: 1, show: atLeader},
		{name: "a follower lags with early commits", watcher: 1, show: atLeader},
		{name: "a follower commits before the leader", watcher: 0, show: atFollower},
	} {
		t.Run(c.name, func(t *testing.T) { eachShape(t, c.run) })
	}
}

// atLeader commits the revocation without site 2.
func atLeader(s *sites, revoke func(), read func() error) {
	s.dropBetweenSites("13", "2")
	revoke()
	require.ErrorIs(s.t, read(), rpctypes.ErrPermissionDenied)
}

// atFollower lets site 2 commit the revocation early, and refuse a read. The leader gets no acknowledgement: that of
// site 2 is dropped, and the disk at site 3 hangs.
func atFollower(s *sites, revoke func(), read func() error) {
	s.thirdMachine().SetDiskHangs(true)
	// The leader needs a round trip to rule out a fence, so it proposes while the read is on its way.
	go revoke()
	time.Sleep(s.trip * 3 / 4) // simulated
	// By then the read has reached the leader, and the revocation has not reached site 2.
	time.AfterFunc(s.trip*5/8, func() { s.dropBetweenSites("2", "13") })
	require.ErrorIs(s.t, read(), rpctypes.ErrPermissionDenied)
}

func (c hiddenRevocation) run(t *testing.T, start startFunc) {
	t.Helper()
	s := startSites(t, start, 50*time.Millisecond, c.flags...)
	admin, ctx := s.client(0), bounded(t)
	read := clientv3.PermissionType(clientv3.PermRead)
	must := func(_ any, err error) { require.NoError(t, err) }
	must(admin.UserAdd(ctx, "alice", "pw"))
	must(admin.RoleAdd(ctx, "reader"))
	must(admin.UserGrantRole(ctx, "alice", "reader"))
	must(admin.RoleGrantPermission(ctx, "reader", "open", "", read))
	must(admin.RoleGrantPermission(ctx, "reader", "secret", "", read))
	put, err := admin.Put(ctx, "secret", "value")
	require.NoError(t, err)
	harness.EnableAuth(t, admin, "secret")
	admin = harness.Login(t, "root", "secret", s.ClientURL(s.serving[0]))
	alice := harness.Login(t, "alice", "pw", s.ClientURL(s.serving[c.watcher]))
	witness := harness.Login(t, "alice", "pw", s.ClientURL(s.serving[1-c.watcher]))
	must(witness.Get(ctx, "secret"))
	require.True(t, (<-alice.Watch(ctx, "open", clientv3.WithCreatedNotify())).Created)

	defer s.thirdMachine().SetDiskHangs(false)
	revoked := make(chan error, 1)
	c.show(s, func() {
		_, err := admin.RoleRevokePermission(ctx, "reader", "secret", "")
		revoked <- err
	}, func() error {
		_, err := witness.Get(ctx, "secret")
		return err
	})
	watch := alice.Watch(ctx, "secret", clientv3.WithRev(put.Header.Revision), clientv3.WithCreatedNotify())
	require.True(t, (<-watch).Created, "the test needs a proxy that does not know of the revocation yet")
	time.Sleep(4 * s.trip) // simulated; the time in which it must not deliver the event, although it has it
	s.passBetweenSites()
	s.thirdMachine().SetDiskHangs(false)
	for response := range watch {
		require.Empty(t, response.Events)
	}
	require.NoError(t, ctx.Err(), "the watch has not ended")
	require.NoError(t, <-revoked)

	must(admin.RoleGrantPermission(ctx, "reader", "secret", "", read))
	require.Len(t, (<-alice.Watch(ctx, "secret", clientv3.WithRev(put.Header.Revision))).Events, 1)
}

// dropBetweenSites drops the packets from some sites to others. Each digit names a site.
func (s *sites) dropBetweenSites(from, to string) {
	for _, sender := range s.Processes() {
		for _, receiver := range s.Processes() {
			if strings.Contains(from, siteOf(sender)) && strings.Contains(to, siteOf(receiver)) {
				s.drop(sender, receiver)
			}
		}
	}
}

// passBetweenSites ends dropBetweenSites. Unlike Heal, it keeps the distances.
func (s *sites) passBetweenSites() {
	for _, name := range s.Processes() {
		s.cut(relay.Passed, name, s.Processes()...)
	}
}

// thirdMachine returns the machine of the member at site 3.
func (s *sites) thirdMachine() *world.Machine {
	return world.Current().Machine(harness.Members(s.Cluster)[2])
}
