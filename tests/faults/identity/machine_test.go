package identity

import (
	"context"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

func TestTheFirstNameServerIsDead(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c, w := newCluster(t, split, "prod", "a", "b", "c"), world.Current()
		w.SetLookupTime(5 * time.Second)
		c.launch(append(c.members, c.services...)...)
		for _, m := range c.members {
			m.await(ready)
		}
		if split {
			c.services[0].await(ready)
		}
		for _, p := range c.endpoints() {
			p.answers("/health", http.StatusOK, "")
		}
		w.SetLookupTime(0) // for the test's own clients
		c.works()

		// A slow lookup must not make a member that has lost its data take the cluster for a new one.
		wiped := c.members[2].stop()
		require.NoError(t, os.RemoveAll(wiped.data))
		w.SetLookupTime(5 * time.Second)
		c.launch(wiped)
		require.Equal(t, 1, wiped.run.ExitCode(t))
		require.Contains(t, wiped.run.Output(), "has run before")
	})
}

// session is a simple token. Unlike clientv3, it never logs in again.
type session struct {
	t     *testing.T
	token string
}

func logIn(p *process) session {
	s := session{t: p.t}
	auth := pb.NewAuthClient(framework.Dial(p.t, framework.HostPort(p.t, p.clientURL())))
	harness.Await(p.t, func(ctx context.Context) error {
		response, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "secret"})
		s.token = response.GetToken()
		return err
	})
	return s
}

// read asks the member itself, also in the split shape.
func (s session) read(m *process) error {
	conn := framework.Dial(s.t, framework.HostPort(s.t, m.clientURL()))
	defer conn.Close()
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(s.t.Context(), rpctypes.TokenFieldNameGRPC, s.token), timeout)
	defer cancel()
	_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("key")})
	return err
}

func TestTokensIgnoreWallClocks(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const ttl = 30 * time.Second
		c, w := newCluster(t, false, "prod", "a", "b", "c"), world.Current()
		w.Machine("a").SetClock(-10 * time.Minute)
		c.startAll("--auth-token-ttl=30", "--bcrypt-cost=4").lead(c.members[0])
		harness.EnableAuth(t, c.members[0].client(), "secret")
		s := logIn(c.members[0])
		worksEverywhere := func() {
			t.Helper()
			for _, m := range c.members {
				require.NoError(t, s.read(m), m.machine)
			}
		}
		worksEverywhere()

		w.Machine("b").SetClock(time.Hour)
		worksEverywhere()
		c.start(c.members[1].stop())
		for range 4 { // use keeps it valid
			worksEverywhere()
			time.Sleep(ttl / 2)
		}

		for _, m := range c.members {
			w.Machine(m.machine).SetClock(-2 * time.Hour)
		}
		time.Sleep(ttl)
		c.start(c.members[2].stop())
		for _, m := range c.members {
			require.ErrorIs(t, s.read(m), rpctypes.ErrGRPCInvalidAuthToken, m.machine)
		}
	})
}

func TestClocksThatDifferAreReported(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c, w := newCluster(t, split, "prod", "a", "b", "c").startAll(), world.Current()
		w.Machine("c").SetClock(900 * time.Millisecond)
		time.Sleep(5 * time.Second)
		require.NotContains(t, c.reports(0), "clock")

		w.Machine("c").SetClock(-10 * time.Minute)
		c.reports(0, "The clock of c is 10m0s behind")
		a := c.members[0]
		a.await("clock differs")
		a.answers("/metrics", http.StatusOK, "holdfast_peer_clock_offset_seconds{")

		w.Machine("c").SetClock(0)
		time.Sleep(5 * time.Second)
		require.NotContains(t, c.reports(0), "clock")
	})
}

func TestEachNodeIsDefragmentedOnce(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, true, "prod", "a", "b", "c")
		second := c.newProcess("proxy", "second-proxy")
		c.services = append(c.services, second)
		c.startAll("--advertise-client-urls=" + c.services[0].clientURL() + "," + second.clientURL())
		defragment := func(times int) {
			t.Helper()
			output, code := harness.Holdfast(t, "ctl", "defrag", "--cluster", "--endpoints", second.clientURL())
			require.Zero(t, code, output)
			for _, m := range c.members {
				require.Equal(t, times, strings.Count(m.run.Output(), "defragmentation finished"), m.machine)
			}
		}
		defragment(1)

		client := second.client()
		put, err := client.Put(t.Context(), "key", "value")
		require.NoError(t, err)
		_, err = client.Compact(t.Context(), put.Header.GetRevision())
		require.NoError(t, err)
		defragment(2)
		time.Sleep(timeout)
		defragment(3)
	})
}
