package operator

import (
	"errors"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func flag(flags []string, name string) string { return flags[slices.Index(flags, name)+1] }

func byName(url string) string { return strings.Replace(url, "127.0.0.1", "localhost", 1) }

// memberIn is like member, and names the data directory that a member in dir has by default. A simulated process has no
// working directory of its own.
func memberIn(t *testing.T, dir, name string) (flags []string, client string) {
	t.Helper()
	flags, client = member(t, name)
	return append(flags, "--data-dir", filepath.Join(dir, name+".holdfast")), client
}

func addLearner(t *testing.T, client, peer string) uint64 {
	t.Helper()
	cluster := pb.NewClusterClient(framework.Dial(t, framework.HostPort(t, client)))
	added, err := cluster.MemberAdd(bounded(t), &pb.MemberAddRequest{PeerURLs: []string{peer}, IsLearner: true})
	require.NoError(t, err)
	return added.GetMember().GetID()
}

func TestJoinWithoutExistingStateSaysWhatToDo(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		dir := t.TempDir()
		first, client := memberIn(t, dir, "m1")
		start(t, dir, nil, "holdfast", first...).Await(t, "holdfast: ready")
		second, _ := memberIn(t, dir, "m2")
		second = append(second, "--initial-cluster", flag(first, "--initial-cluster")+","+flag(second, "--initial-cluster"))

		p := start(t, dir, nil, "holdfast", second...)
		require.Equal(t, 1, p.ExitCode(t))
		require.Equal(t, 1, strings.Count(p.Output(), "\n"), p.Output())
		require.Contains(t, p.Output(), "etcdctl member add m2")

		addLearner(t, client, flag(second, "--listen-peer-urls"))
		p = start(t, dir, nil, "holdfast", second...)
		require.Equal(t, 1, p.ExitCode(t))
		require.Equal(t, 1, strings.Count(p.Output(), "\n"), p.Output())
		require.Contains(t, p.Output(), "start it with --initial-cluster-state existing")
		require.NoDirExists(t, filepath.Join(dir, "m2.holdfast"))

		start(t, dir, nil, "holdfast", append(second, "--initial-cluster-state", "existing")...).Await(t, "holdfast: ready")
	})
}

// Each peer URL is given as a host name in one place and as an IP address in another. The learner is
// promoted as soon as it logs that it is ready.
func TestGrowWithHostNamesAndAddresses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, client := memberIn(t, dir, "m1")
	first = append(first, "--initial-cluster", byName(flag(first, "--initial-cluster")))
	p := start(t, dir, nil, "holdfast", first...)
	p.Await(t, "holdfast: ready")
	stop(t, p)
	p = start(t, dir, nil, "holdfast", first...)
	p.Await(t, "holdfast: ready")
	require.NotContains(t, p.Output(), "other peer URLs")

	second, secondClient := memberIn(t, dir, "m2")
	id := addLearner(t, client, byName(flag(second, "--listen-peer-urls")))
	second = append(second, "--initial-cluster-state", "existing",
		"--initial-cluster", flag(first, "--initial-cluster")+","+flag(second, "--initial-cluster"))
	start(t, dir, nil, "holdfast", second...).Await(t, "ready to serve client requests")
	cluster := pb.NewClusterClient(framework.Dial(t, framework.HostPort(t, client)))
	var err error
	require.Eventually(t, func() bool { // in so short a log, one new entry makes the learner lag by a tenth
		_, err = cluster.MemberPromote(bounded(t), &pb.MemberPromoteRequest{ID: id})
		return !errors.Is(err, rpctypes.ErrGRPCLearnerNotReady)
	}, timeout, poll)
	require.NoError(t, err)
	put(t, secondClient, "k")
	require.Equal(t, 1, countKeys(t, client))
}

// Raising the number of replicas of a StatefulSet starts the new members this way.
func TestNewMembersDoNotFormASecondCluster(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		dir := t.TempDir()
		first, _ := memberIn(t, dir, "m0")
		second, _ := memberIn(t, dir, "m1")
		third, _ := memberIn(t, dir, "m2")
		all := flag(first, "--initial-cluster") + "," + flag(second, "--initial-cluster") + "," +
			flag(third, "--initial-cluster")
		second, third = append(second, "--initial-cluster", all), append(third, "--initial-cluster", all)
		// m2 creates its data directory while it can reach no other member.
		early := start(t, dir, nil, "holdfast", third...)
		early.Await(t, "starting a new election")
		stop(t, early)
		start(t, dir, nil, "holdfast", first...).Await(t, "holdfast: ready")

		for name, p := range map[string]*launch.Process{
			"m1": start(t, dir, nil, "holdfast", second...), "m2": start(t, dir, nil, "holdfast", third...),
		} {
			require.Equal(t, 1, p.ExitCode(t))
			require.Contains(t, p.Output(), flag(first, "--listen-peer-urls")+" belongs to the running cluster")
			require.Contains(t, p.Output(), "etcdctl member add "+name)
		}
		require.NoDirExists(t, filepath.Join(dir, "m1.holdfast"))
	})
}

func TestProxyWithEndpointsOfTwoClustersIsNotReady(t *testing.T) {
	sim.Parallel(t, proxyWithEndpointsOfTwoClusters)
}

func proxyWithEndpointsOfTwoClusters(t *testing.T) {
	dir := t.TempDir()
	first, _ := memberIn(t, dir, "m0")
	second, _ := memberIn(t, dir, "m1")
	secret := framework.SecretFlag(t)
	first, second = append(first, secret), append(second, secret)
	spare, client := member(t, "proxy")
	start(t, dir, nil, "holdfast", first...).Await(t, "holdfast: ready")
	proxy := start(t, dir, nil, "proxy", "--listen-client-urls", client, "--advertise-client-urls", flag(spare, "--advertise-client-urls"),
		secret, "--consensus-endpoints", flag(first, "--listen-peer-urls")+","+flag(second, "--listen-peer-urls"))
	proxy.Await(t, "ready to serve client requests")
	checks := healthv1.NewHealthClient(framework.Dial(t, framework.HostPort(t, client)))
	await := func(code int, serving healthv1.HealthCheckResponse_ServingStatus, text string) {
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			for _, path := range []string{"/health", "/readyz?verbose"} {
				got, body := framework.Get(t, client+path)
				require.Equal(c, code, got, body)
				require.Contains(c, body, text)
			}
			response, err := checks.Check(bounded(t), &healthv1.HealthCheckRequest{})
			require.NoError(c, err)
			require.Equal(c, serving, response.GetStatus())
		}, 30*time.Second, 50*time.Millisecond)
	}

	other := start(t, dir, nil, "holdfast", second...)
	await(http.StatusServiceUnavailable, healthv1.HealthCheckResponse_NOT_SERVING, "--consensus-endpoints belong to different clusters")
	proxy.Await(t, "check --consensus-endpoints")
	stop(t, other)
	await(http.StatusOK, healthv1.HealthCheckResponse_SERVING, "")
}
