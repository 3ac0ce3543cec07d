package reachability

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// putBehindTheLeader changes "k" from "old" to "new" at the second site, whose follower acknowledges that. The leader
// does not learn of the commit: it no longer hears that follower, and the disk of the other one hangs.
func (s *sites) putBehindTheLeader() {
	far, members := s.client(1), harness.Members(s.Cluster)
	require.NoError(s.t, errorOf(far.Put(bounded(s.t), "k", "old"))) // its response says that followers commit early
	require.Equal(s.t, "old", s.valueAt(s.client(0)))
	s.hangDisks(members[2])
	mute := relay.Link{From: members[1], To: members[0]}
	time.AfterFunc(s.trip*3/4, func() { s.network.Set(relay.Held, mute) }) // the request has passed
	require.NoError(s.t, errorOf(far.Put(bounded(s.t), "k", "new")))
}

func (s *sites) valueAt(client *clientv3.Client, options ...clientv3.OpOption) string {
	got, err := client.Get(bounded(s.t), "k", options...)
	require.NoError(s.t, err)
	require.Len(s.t, got.Kvs, 1)
	return string(got.Kvs[0].Value)
}

func (s *sites) loseFollowers() {
	s.Kill(s.t, s.follower, syscall.SIGKILL)
	s.Kill(s.t, s.other, syscall.SIGKILL)
}

// save saves a snapshot at the leader's site, in the way that etcdctl does.
func (s *sites) save(ctx context.Context) (path string, err error) {
	response, err := s.client(0).SnapshotWithVersion(ctx)
	if err != nil {
		return "", err
	}
	defer response.Snapshot.Close()
	require.NotEmpty(s.t, response.Version)
	data, err := io.ReadAll(response.Snapshot)
	if err != nil {
		return "", err
	}
	path = filepath.Join(s.t.TempDir(), "saved.db")
	return path, os.WriteFile(path, data, 0o600)
}

// restore replaces the cluster with one member that is restored from a snapshot, and returns its client.
func (s *sites) restore(snapshot string) *clientv3.Client {
	for _, name := range s.Running() {
		s.Kill(s.t, name, syscall.SIGKILL)
	}
	return framework.Standalone(s.t, framework.Options{Before: func(tb testing.TB, _ string, flags []string) {
		tb.Helper()
		args := []string{"snapshot", "restore", snapshot}
		for _, flag := range []string{"--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"} {
			args = append(args, flag, flags[slices.Index(flags, flag)+1])
		}
		output, code := harness.Holdfast(tb, args...)
		require.Zero(tb, code, output)
	}}).Client(s.t)
}

func TestAnUnconfirmedSnapshotHasAFollowersAnswer(t *testing.T) {
	for name, fail := range map[string]func(*sites){
		"disks hang":     func(s *sites) { s.hangDisks(s.follower, s.other) },
		"followers lost": (*sites).loseFollowers,
		"leader restarted": func(s *sites) {
			s.loseFollowers()
			s.Kill(s.t, s.leader, syscall.SIGKILL)
			s.network.Heal()
			s.Launch(s.t, s.leader)
			time.Sleep(5 * time.Second) // simulated; it has found that the others do not run
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachShape(t, func(t *testing.T, start startFunc) {
				s := startSites(t, start, 50*time.Millisecond)
				s.putBehindTheLeader()
				fail(s)
				snapshot, err := s.save(bounded(t))
				require.NoError(t, err)
				require.Equal(t, "old", s.valueAt(s.client(0), clientv3.WithSerializable()),
					"the leader itself must not apply what it does not know to be committed")
				require.Error(t, errorOf(s.save(clientv3.WithRequireLeader(bounded(t)))), "this client asks for a quorum")
				require.Equal(t, "new", s.valueAt(s.restore(snapshot)))
			})
		})
	}
}

func TestAnUnconfirmedSnapshotNeedsSpaceForTheLog(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := startSites(t, framework.StandaloneCluster, 50*time.Millisecond)
		s.putBehindTheLeader()
		s.loseFollowers()
		disk := world.Current().Machine(s.leader)
		disk.SetFreeSpace(0)
		_, err := s.save(bounded(t))
		require.Equal(t, codes.ResourceExhausted, status.Code(err), err)
		require.ErrorContains(t, err, "make room")

		disk.SetFreeSpace(world.DiskBytes)
		snapshot, err := s.save(bounded(t))
		require.NoError(t, err)
		require.Equal(t, "new", s.valueAt(s.restore(snapshot)))
	})
}
