package reachability

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// put writes the key "k" and returns the revision. It retries during an election.
func (r *rig) put(t *testing.T, client *clientv3.Client, value string) int64 {
	t.Helper()
	for {
		// Comparing makes a retry harmless.
		response, err := client.Txn(r.asRoot(bounded(t))).If(clientv3.Compare(clientv3.Value("k"), "=", value)).Else(clientv3.OpPut("k", value)).Commit()
		if err == nil {
			return response.Header.Revision
		}
		require.ErrorIs(t, err, rpctypes.ErrTimeoutDueToLeaderFail)
	}
}

// outcomes watches the key "k" on its own stream. The channel gets "created", each value, and the error that
// ends the stream.
func (r *rig) outcomes(ctx context.Context, t *testing.T, start int64) <-chan string {
	t.Helper()
	stream, err := pb.NewWatchClient(r.Conn(t, r.ClientURL(r.watched))).Watch(r.asRoot(ctx))
	require.NoError(t, err)
	create := &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: start, PrevKv: true}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the cause
	outcomes := make(chan string, 16)
	go func() {
		for {
			response, err := stream.Recv()
			if err != nil {
				outcomes <- rpctypes.ErrorDesc(err)
				return
			}
			if response.Created {
				outcomes <- "created"
			}
			for _, event := range response.Events {
				outcomes <- string(event.Kv.Value)
			}
		}
	}()
	return outcomes
}

// nextBy returns a watch's next outcome other than its creation, or "silence".
func nextBy(deadline time.Time, outcomes <-chan string) string {
	for {
		select {
		case outcome := <-outcomes:
			if outcome != "created" {
				return outcome
			}
		case <-time.After(max(time.Until(deadline), time.Millisecond)):
			return "silence"
		}
	}
}

// awaitHealth waits until the metric and the health checks of the watched process all have the same result.
func (r *rig) awaitHealth(t *testing.T, healthy bool) {
	t.Helper()
	at, metric, code := r.ClientURL(r.watched), "0", http.StatusServiceUnavailable
	if healthy {
		metric, code = "1", http.StatusOK
	}
	require.Eventually(t, func() bool {
		_, body := framework.Get(t, at+"/metrics")
		return strings.Contains(body, "\netcd_server_has_leader "+metric+"\n")
	}, timeout, 100*time.Millisecond, "etcd_server_has_leader is not %s", metric)
	var asking sync.WaitGroup
	for _, path := range []string{"/health", "/readyz?exclude=non_learner"} {
		asking.Go(func() {
			got, body := framework.Get(t, at+path)
			assert.Equal(t, code, got, "%s: %s", path, body)
		})
	}
	asking.Wait()
}

// requireProgress checks that a progress request at the watched process is answered with at least the revision.
func (r *rig) requireProgress(t *testing.T, revision int64) {
	t.Helper()
	stream, err := pb.NewWatchClient(r.Conn(t, r.ClientURL(r.watched))).Watch(r.asRoot(bounded(t)))
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	response, err := stream.Recv()
	require.NoError(t, err)
	require.True(t, response.Created)
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}))
	response, err = stream.Recv()
	require.NoError(t, err)
	require.GreaterOrEqual(t, response.Header.Revision, revision)
}

func latestMembers(tb testing.TB, options framework.Options) *framework.Cluster {
	tb.Helper()
	options.Build = framework.Released
	return framework.StandaloneCluster(tb, options)
}

func upgradeWatched(t *testing.T, r *rig) {
	t.Helper()
	r.Kill(t, r.watched, syscall.SIGKILL)
	r.UseBuild(t, r.watched, framework.Program)
	r.Start(t, r.watched)
}

func addLearner(t *testing.T, r *rig) {
	t.Helper()
	r.watched = "s4"
	r.Join(t, r.watched, harness.AddLearner(t, r.Cluster, r.Client(t), r.watched).Members)
}

func enableAuth(t *testing.T, r *rig) {
	t.Helper()
	client := r.Client(t)
	harness.EnableAuth(t, client, "secret")
	login, err := client.Authenticate(bounded(t), "root", "secret")
	require.NoError(t, err)
	r.token = login.Token
}

func (r *rig) asRoot(ctx context.Context) context.Context {
	if r.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, r.token)
}
