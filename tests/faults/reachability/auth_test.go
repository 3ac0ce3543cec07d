package reachability

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

// splitWithNATSLogin starts a split system whose bus keeps carrying changes while auth is enabled.
func splitWithNATSLogin(tb testing.TB, options framework.Options) *framework.Cluster {
	options.Extra = map[string][]string{"nats": {"--auth", "token"}}
	options.Before = func(_ testing.TB, _ string, flags []string) {
		if i := slices.Index(flags, "--nats-url"); i >= 0 {
			flags[i+1] = strings.Replace(flags[i+1], "://", "://token@", 1)
		}
	}
	return framework.Split(tb, options)
}

// A bus without credentials stops carrying changes, but still brings the news that auth is on.
func TestEnablingAuthClosesTheHistoryBehindACutLink(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.Split)
		writer := r.ClientAt(t, r.ClientURL(r.writer))
		public := r.put(t, writer, "public")
		require.Equal(t, "public", nextBy(time.Now().Add(timeout), r.outcomes(t.Context(), t, public)))
		for _, process := range []string{"proxy1", "hub1", "hub2"} {
			r.cut(relay.Refused, process, r.leader, r.follower, r.other)
		}
		user := workload.User{Name: "writer", Password: "secret", Key: "k"}
		require.NoError(t, workload.EnableAuth(bounded(t), writer.ActiveConnection(), user))
		require.Eventually(t, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			watch := r.ClientAt(t, r.ClientURL(r.watched)).Watch(ctx, "k", clientv3.WithRev(public))
			return len((<-watch).Events) == 0
		}, 3*timeout, poll)
	})
}

// A proxy that reaches no node still gets events, so the news that auth is on must come with them.
func TestEnablingAuthEndsWatchesBehindACutLink(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string][]string{"proxy": {"proxy1"}, "proxy and hubs": {"proxy1", "hub1", "hub2"}} {
		sim.Run(t, name, func(t *testing.T) {
			r := startRig(t, splitWithNATSLogin)
			writer := r.ClientAt(t, r.ClientURL(r.writer))
			anonymous := r.outcomes(t.Context(), t, r.put(t, writer, "public"))
			require.Equal(t, "public", nextBy(time.Now().Add(timeout), anonymous))

			for _, process := range cut {
				r.cut(relay.Refused, process, r.leader, r.follower, r.other)
			}
			user := workload.User{Name: "writer", Password: "secret", Key: "k"}
			require.NoError(t, workload.EnableAuth(bounded(t), writer.ActiveConnection(), user))
			login, err := writer.Authenticate(bounded(t), user.Name, user.Password)
			require.NoError(t, err)
			r.token = login.Token
			r.put(t, writer, "private")
			require.Contains(t, nextBy(time.Now().Add(3*timeout), anonymous), "no consensus node confirmed the permissions")
		})
	}
}

// Such a proxy also still reaches the owners of leases.
func TestEnablingAuthEndsKeepAlivesBehindACutLink(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.Split)
		writer := r.ClientAt(t, r.ClientURL(r.writer))
		lease, err := writer.Grant(bounded(t), 600)
		require.NoError(t, err)
		renew := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*timeout)
			defer cancel()
			stream, err := pb.NewLeaseClient(r.Conn(t, r.ClientURL(r.watched))).LeaseKeepAlive(ctx)
			if err == nil {
				_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)}) // Recv reports a failure
				_, err = stream.Recv()
			}
			return err
		}
		require.Eventually(t, func() bool { return renew() == nil }, timeout, poll)
		r.cut(relay.Refused, r.watched, r.leader, r.follower, r.other, "hub1", "hub2")
		require.Eventually(t, func() bool { return renew() == nil }, timeout, poll, "while auth is off, the owner is enough")

		require.NoError(t, workload.EnableAuth(bounded(t), writer.ActiveConnection(), workload.User{Name: "writer", Password: "secret", Key: "k"}))
		require.Eventually(t, func() bool { return renew() != nil }, 4*timeout, poll)
		require.Error(t, renew())
	})
}
