package reachability

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestAMemberThatIsLeftOutServesNoData(t *testing.T) {
	t.Parallel()
	wrongCA := func(r *rig) {
		other := framework.NewCredentials(r.t)
		r.Redefine(r.follower, func(p *runner.Process) {
			p.Args = append(p.Args, "--peer-cert-file", other.PeerCertFile, "--peer-key-file", other.PeerKeyFile)
		})
	}
	dropped := func(r *rig) { r.cut(relay.Held, r.follower, r.leader, r.other) }
	cannotDial := func(r *rig) {
		r.drop(r.follower, r.leader)
		r.drop(r.follower, r.other)
	}
	for name, test := range map[string]struct {
		start      func(testing.TB, framework.Options) *framework.Cluster
		isolate    func(*rig)
		tls, empty bool
	}{
		"wrong CA":               {start: framework.StandaloneCluster, isolate: wrongCA, tls: true},
		"empty disk":             {start: framework.StandaloneCluster, isolate: wrongCA, tls: true, empty: true},
		"dropped packets":        {start: framework.StandaloneCluster, isolate: dropped},
		"one way":                {start: framework.StandaloneCluster, isolate: cannotDial},
		"admin port":             {start: framework.Split, isolate: wrongCA, tls: true},
		"admin port, empty disk": {start: framework.Split, isolate: wrongCA, tls: true, empty: true},
	} {
		sim.Run(t, name, func(t *testing.T) {
			r := startRig(t, func(tb testing.TB, options framework.Options) *framework.Cluster {
				tb.Helper()
				options.TLS = test.tls
				return test.start(tb, options)
			})
			url := harness.MemberURL(r.Cluster, r.follower)
			conn := r.Conn(t, url)
			kv := pb.NewKVClient(conn)
			_, err := kv.Put(bounded(t), &pb.PutRequest{Key: []byte("k")})
			require.NoError(t, err)
			_, err = kv.Range(bounded(t), &pb.RangeRequest{Key: []byte("k")})
			require.NoError(t, err)
			r.stop(r.follower)
			if test.empty {
				require.NoError(t, os.RemoveAll(filepath.Join(r.Data, r.follower)))
			}
			test.isolate(r)
			r.Launch(t, r.follower)
			time.Sleep(timeout)

			save := func() error { return harness.SaveSnapshot(t.Context(), conn, filepath.Join(t.TempDir(), "db")) }
			refusal := save()
			require.Error(t, refusal)
			requireNoKeys(t, conn)
			if r.Name != "split" {
				code, body := r.Get(t, url+"/livez")
				require.Equal(t, http.StatusOK, code, body)
			}

			r.stop(r.leader, r.other)
			r.network.Heal()
			r.block(relay.Refused, r.leader)
			r.block(relay.Refused, r.other)
			time.Sleep(timeout)
			if test.empty {
				require.ErrorContains(t, save(), "has never had")
				return
			}
			require.NoError(t, save())
			got, err := kv.Range(bounded(t), &pb.RangeRequest{Key: []byte("k"), Serializable: true})
			require.NoError(t, err)
			require.Len(t, got.Kvs, 1)

			r.stop(r.follower)
			advice := regexp.MustCompile(`pass (\S+) .* (--[a-z-]+)`).FindStringSubmatch(refusal.Error())
			require.NotNil(t, advice, refusal)
			output, code := harness.Holdfast(t, "snapshot", "restore", filepath.Join(r.Data, r.follower, advice[1]),
				advice[2], "--data-dir", t.TempDir())
			require.Zero(t, code, output)
		})
	}
}

// The member hears no leader, but its proxy can still dial the others.
func TestAMemberThatCannotBeDialledReadsAtTheOthers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, withSecret(framework.StandaloneCluster))
		r.stop(r.follower)
		_, err := r.ClientAt(t, r.ClientURL(r.leader)).Put(bounded(t), "k", "v")
		require.NoError(t, err)
		r.block(relay.Held, r.follower)
		r.Launch(t, r.follower)
		time.Sleep(timeout)
		kv := pb.NewKVClient(r.Conn(t, r.ClientURL(r.follower)))
		got, err := kv.Range(bounded(t), &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		require.NoError(t, err)
		require.Len(t, got.Kvs, 1)
	})
}

// withSecret gives standalone members a cluster secret. One that no other member has dialled since its start has
// no other proof that it belongs to the cluster.
func withSecret(
	start func(testing.TB, framework.Options) *framework.Cluster,
) func(testing.TB, framework.Options) *framework.Cluster {
	return func(tb testing.TB, options framework.Options) *framework.Cluster {
		options.Args = append(slices.Clip(options.Args), framework.SecretFlag(tb))
		return start(tb, options)
	}
}

func (r *rig) stop(names ...string) {
	for _, name := range names {
		r.Kill(r.t, name, syscall.SIGTERM)
		r.Wait(r.t, name)
	}
}

// requireNoKeys checks that a member refuses each kind of serializable read, and that its status says why.
func requireNoKeys(t *testing.T, conn *grpc.ClientConn) {
	t.Helper()
	kv := pb.NewKVClient(conn)
	read := &pb.RangeRequest{Key: []byte("k"), Serializable: true}
	_, err := kv.Range(bounded(t), read)
	require.Error(t, err)
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: read}}
	_, err = kv.Txn(bounded(t), &pb.TxnRequest{Success: []*pb.RequestOp{op}})
	require.Error(t, err)
	pages, err := kv.RangeStream(bounded(t), read)
	if err == nil {
		_, err = pages.Recv()
	}
	require.Error(t, err)
	status, err := pb.NewMaintenanceClient(conn).Status(bounded(t), &pb.StatusRequest{})
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(status.Errors), "has not joined")
}
