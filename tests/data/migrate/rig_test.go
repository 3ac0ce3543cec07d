package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

var etcdPath = flag.String("etcd", "", "path of the etcd to migrate from, instead of bin/etcd")

func TestMain(m *testing.M) {
	flag.Parse()
	// The tests mostly wait for other processes, so more of them run at once than there are CPUs.
	explicit := false
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "test.parallel" })
	if !explicit {
		_ = flag.Set("test.parallel", "4")
	}
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdctl", "etcdutl")...))
}

const (
	timeout = 3 * time.Minute
	poll    = 50 * time.Millisecond
	// refusal is part of the target's error for a client's write.
	refusal = "accepts no writes until"
)

// side is a cluster with a connection to one endpoint.
type side struct {
	*framework.Cluster
	pb.KVClient
	pb.LeaseClient
	pb.AuthClient
	pb.MaintenanceClient
	conn  *grpc.ClientConn
	token string
}

func newSide(t *testing.T, c *framework.Cluster) *side {
	t.Helper()
	return sideAt(t, c, c.Endpoints()[0])
}

func sideAt(t *testing.T, c *framework.Cluster, endpoint string) *side {
	t.Helper()
	conn := c.Conn(t, endpoint)
	return &side{
		Cluster: c, conn: conn, KVClient: pb.NewKVClient(conn), LeaseClient: pb.NewLeaseClient(conn),
		AuthClient: pb.NewAuthClient(conn), MaintenanceClient: pb.NewMaintenanceClient(conn),
	}
}

// startEtcd starts the release of etcd under test.
func startEtcd(t *testing.T, options framework.Options) *side {
	t.Helper()
	c := framework.Etcd(t, options)
	if *etcdPath != "" {
		c.Kill(t, "s1", syscall.SIGKILL)
		require.NoError(t, os.RemoveAll(filepath.Join(c.Data, "s1")))
		c.Redefine("s1", func(p *runner.Process) { p.Path = *etcdPath })
		c.Start(t, "s1")
	}
	return newSide(t, c)
}

func (s *side) ctx(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	if s.token != "" {
		return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, s.token)
	}
	return ctx
}

// call makes a call that must succeed.
func call[Request, Response any](t *testing.T, s *side, method func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request) Response {
	t.Helper()
	response, err := method(s.ctx(t), request, grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(1<<30))
	require.NoError(t, err)
	return response
}

func (s *side) put(t *testing.T, key, value string, lease int64) int64 {
	t.Helper()
	return call(t, s, s.Put, &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease}).GetHeader().GetRevision()
}

func (s *side) deletePrefix(t *testing.T, prefix string) int64 {
	t.Helper()
	return call(t, s, s.DeleteRange, &pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "\xff")}).GetHeader().GetRevision()
}

// fill writes count keys, up to a hundred in each revision.
func (s *side) fill(t *testing.T, prefix string, count, valueBytes int) (revision int64) {
	t.Helper()
	value := []byte(strings.Repeat("v", valueBytes))
	for first := 0; first < count; first += 100 {
		txn := &pb.TxnRequest{}
		for i := first; i < min(first+100, count); i++ {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "%s%05d", prefix, i), Value: value}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		revision = call(t, s, s.Txn, txn).GetHeader().GetRevision()
	}
	return revision
}

func (s *side) compact(t *testing.T, revision int64) {
	t.Helper()
	call(t, s, s.Compact, &pb.CompactionRequest{Revision: revision, Physical: true})
}

func (s *side) grant(t *testing.T, id, ttl int64) {
	t.Helper()
	call(t, s, s.LeaseGrant, &pb.LeaseGrantRequest{ID: id, TTL: ttl})
}

// keys returns every key-value at a revision as text. 0 means the latest.
func (s *side) keys(t *testing.T, revision int64) (all []string) {
	t.Helper()
	// A fenced cluster serves only the reads that name a revision.
	request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: cmp.Or(revision, s.revision(t))}
	for _, kv := range call(t, s, s.Range, request).GetKvs() {
		all = append(all, describe(kv))
	}
	return all
}

func (s *side) revision(t *testing.T) int64 {
	t.Helper()
	return call(t, s, s.Range, &pb.RangeRequest{Key: []byte{0}, CountOnly: true}).GetHeader().GetRevision()
}

// leases returns the granted TTL of each lease.
func (s *side) leases(t *testing.T) map[int64]int64 {
	t.Helper()
	ttls := map[int64]int64{}
	for _, lease := range call(t, s, s.LeaseLeases, &pb.LeaseLeasesRequest{}).GetLeases() {
		ttls[lease.GetID()] = call(t, s, s.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: lease.GetID()}).GetGrantedTTL()
	}
	return ttls
}

// writable reports whether the side accepts a write, with one that changes nothing.
func (s *side) writable(t *testing.T) bool {
	t.Helper()
	_, err := s.DeleteRange(s.ctx(t), &pb.DeleteRangeRequest{Key: []byte("absent")}, grpc.WaitForReady(true))
	if err != nil {
		require.Regexp(t, refusal+"|corrupt cluster", err.Error())
	}
	return err == nil
}

// migration is a source and a target, with the flags that name them.
type migration struct {
	source, target *side
	flags          []string
}

// between returns the migration between two clusters. Later flags override earlier ones.
func between(source, target *side, flags ...string) *migration {
	return &migration{source: source, target: target, flags: append([]string{
		"--from=" + strings.Join(source.Endpoints(), ","), "--to=" + strings.Join(target.Endpoints(), ","),
	}, flags...)}
}

// simple returns a migration between two single members.
func simple(t *testing.T) *migration {
	t.Helper()
	return between(startEtcd(t, framework.Options{}), newSide(t, framework.Standalone(t, framework.Options{})))
}

// through returns the same migration with other endpoints.
func (m *migration) through(from, to string) *migration {
	return &migration{source: m.source, target: m.target, flags: append([]string{"--from=" + from, "--to=" + to}, m.flags[2:]...)}
}

// process is a running command.
type process struct{ *launch.Process }

func startProgram(t *testing.T, program string, args ...string) *process {
	t.Helper()
	cmd := exec.Command(framework.Program(t, program), args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	return &process{launch.Start(t, cmd, timeout)}
}

// succeeds waits for the process and returns its output.
func (p *process) succeeds(t *testing.T) string {
	t.Helper()
	require.Zero(t, p.ExitCode(t), p.Output())
	return p.Output()
}

// fails waits for the process and checks that its output has each of the texts.
func (p *process) fails(t *testing.T, texts ...string) {
	t.Helper()
	p.exitsWith(t, 1, texts)
}

// isPartial is fails for the exit code of a partial result.
func (p *process) isPartial(t *testing.T, texts ...string) {
	t.Helper()
	p.exitsWith(t, 4, texts)
}

func (p *process) exitsWith(t *testing.T, code int, texts []string) {
	t.Helper()
	require.Equal(t, code, p.ExitCode(t), p.Output())
	for _, text := range texts {
		require.Contains(t, p.Output(), text)
	}
}

// await polls on the test's goroutine, so the condition may fail the test.
func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !condition(); time.Sleep(poll) {
		require.True(t, time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}

// start starts a migrate command. Its default timeouts are too short for a busy machine.
func (m *migration) start(t *testing.T, command string, flags ...string) *process {
	t.Helper()
	args := append([]string{"migrate", command, "--command-timeout=60s"}, m.flags...)
	if command == "cutover" {
		args = append(args, "--yes", "--fence-timeout=60s")
	}
	return startProgram(t, "holdfast", append(args, flags...)...)
}

// follow starts "migrate run" and waits until the target has the source's revision.
func (m *migration) follow(t *testing.T) *process {
	t.Helper()
	run := m.start(t, "run")
	run.Await(t, "following the source")
	m.awaitRevision(t)
	return run
}

func (m *migration) awaitRevision(t *testing.T) {
	t.Helper()
	revision := m.source.revision(t)
	await(t, "the target to catch up", func() bool {
		response, err := m.target.Range(m.target.ctx(t), &pb.RangeRequest{Key: []byte{0}, CountOnly: true})
		return err == nil && response.GetHeader().GetRevision() >= revision
	})
}

// report is the output of "migrate status".
type report struct {
	Phase          string
	Source, Target struct {
		Revision int64
		Writable bool
	}
}

func (m *migration) status(t *testing.T) (r report, code int) {
	t.Helper()
	p := m.start(t, "status", "-w", "json")
	code = p.ExitCode(t)
	for line := range strings.Lines(p.Output()) {
		if strings.HasPrefix(line, `{"phase"`) {
			require.NoError(t, json.Unmarshal([]byte(line), &r))
		}
	}
	return r, code
}

// requireWritable checks which sides accept writes, and that "migrate status" agrees.
func (m *migration) requireWritable(t *testing.T, source, target bool) {
	t.Helper()
	want := [2]bool{source, target}
	require.Equal(t, want, [2]bool{m.source.writable(t), m.target.writable(t)}, "source and target accept writes")
	r, code := m.status(t)
	require.Equal(t, want, [2]bool{r.Source.Writable, r.Target.Writable})
	require.Equal(t, source != target, code == 0, "exit code %d", code)
}

// requireEqual compares the revisions, keys and leases of both sides.
func (m *migration) requireEqual(t *testing.T) {
	t.Helper()
	assert.Equal(t, m.source.revision(t), m.target.revision(t))
	assert.Equal(t, m.source.leases(t), m.target.leases(t))
	require.Equal(t, m.source.keys(t, 0), m.target.keys(t, 0))
}

// requireSameHash compares the stored history, which only the same release of etcd's format allows.
func (m *migration) requireSameHash(t *testing.T) {
	t.Helper()
	source, target := call(t, m.source, m.source.HashKV, &pb.HashKVRequest{}), call(t, m.target, m.target.HashKV, &pb.HashKVRequest{})
	require.Equal(t, source.GetCompactRevision(), target.GetCompactRevision())
	if *etcdPath == "" {
		require.Equal(t, source.GetHash(), target.GetHash())
	}
}
