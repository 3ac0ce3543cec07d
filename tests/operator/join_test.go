package operator

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/framework"
)

func flag(flags []string, name string) string { return flags[slices.Index(flags, name)+1] }

func byName(url string) string { return strings.Replace(url, "127.0.0.1", "localhost", 1) }

func addLearner(t *testing.T, client, peer string) uint64 {
	t.Helper()
	cluster := pb.NewClusterClient(framework.Dial(t, framework.HostPort(t, client)))
	added, err := cluster.MemberAdd(bounded(t), &pb.MemberAddRequest{PeerURLs: []string{peer}, IsLearner: true})
	require.NoError(t, err)
	return added.GetMember().GetID()
}

func TestJoinWithoutExistingStateSaysWhatToDo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, client := member(t, "m1")
	start(t, dir, nil, "holdfast", first...).await(t, "holdfast: ready")
	second, _ := member(t, "m2")
	second = append(second, "--initial-cluster", flag(first, "--initial-cluster")+","+flag(second, "--initial-cluster"))

	p := start(t, dir, nil, "holdfast", second...)
	require.Equal(t, 1, p.exitCode(t))
	require.Equal(t, 1, strings.Count(p.output(), "\n"), p.output())
	require.Contains(t, p.output(), "etcdctl member add m2")

	addLearner(t, client, flag(second, "--listen-peer-urls"))
	p = start(t, dir, nil, "holdfast", second...)
	require.Equal(t, 1, p.exitCode(t))
	require.Equal(t, 1, strings.Count(p.output(), "\n"), p.output())
	require.Contains(t, p.output(), "start it with --initial-cluster-state existing")
	require.NoDirExists(t, filepath.Join(dir, "m2.holdfast"))

	start(t, dir, nil, "holdfast", append(second, "--initial-cluster-state", "existing")...).await(t, "holdfast: ready")
}

// Each peer URL is given as a host name in one place and as an IP address in another. The learner is
// promoted as soon as it logs that it is ready.
func TestGrowWithHostNamesAndAddresses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, client := member(t, "m1")
	first = append(first, "--initial-cluster", byName(flag(first, "--initial-cluster")))
	p := start(t, dir, nil, "holdfast", first...)
	p.await(t, "holdfast: ready")
	p.stop(t)
	p = start(t, dir, nil, "holdfast", first...)
	p.await(t, "holdfast: ready")
	require.NotContains(t, p.output(), "other peer URLs")

	second, secondClient := member(t, "m2")
	id := addLearner(t, client, byName(flag(second, "--listen-peer-urls")))
	second = append(second, "--initial-cluster-state", "existing",
		"--initial-cluster", flag(first, "--initial-cluster")+","+flag(second, "--initial-cluster"))
	start(t, dir, nil, "holdfast", second...).await(t, "ready to serve client requests")
	_, err := pb.NewClusterClient(framework.Dial(t, framework.HostPort(t, client))).MemberPromote(bounded(t), &pb.MemberPromoteRequest{ID: id})
	require.NoError(t, err)
	put(t, secondClient, "k")
	require.Equal(t, 1, countKeys(t, client))
}
