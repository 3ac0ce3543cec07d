package operator

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const largeRequests = "--max-request-bytes=104857600"

func largePut() *pb.PutRequest {
	return &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 100<<20-100)}
}

func TestLargeWriteSurvivesAKill(t *testing.T) {
	t.Parallel()
	// The election timeout extends the request timeout, for a busy machine.
	c := framework.Standalone(t, framework.Options{Args: []string{largeRequests, "--election-timeout=50000"}})
	client, kv := c.Client(t), pb.NewKVClient(c.Conn(t, c.Endpoints()[0]))
	stored := func() bool {
		got, err := client.Get(t.Context(), "k", clientv3.WithCountOnly())
		return err == nil && got.Count == 1
	}
	// Copying the value can pause a starved process for so long that its proxy reports an unknown outcome.
	for attempt := 0; attempt < 5 && !stored(); attempt++ {
		_, err := kv.Put(t.Context(), largePut())
		require.Contains(t, []codes.Code{codes.OK, codes.Unavailable}, status.Code(err), err)
	}
	require.Eventually(t, stored, timeout, poll)
	c.Kill(t, "s1", syscall.SIGKILL)
	c.Start(t, "s1")
	require.Eventually(t, stored, timeout, poll)
}

// A member must follow a leader with a higher limit than its own. The message goes to a call without a timeout,
// because replicating it would depend on the machine's speed.
func TestPeerPortsAcceptLargeMessages(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]*framework.Cluster{
		"s1": framework.Standalone(t, framework.Options{}),
		"n2": framework.Split(t, framework.Options{Args: []string{largeRequests}, Extra: map[string][]string{"n1": {largeRequests}}}),
	} {
		require.NoError(t, c.Conn(t, c.PeerURL(name)).Invoke(t.Context(), peerv1.Peer_Identify_FullMethodName, largePut(), &peerv1.IdentifyResponse{}))
	}
}
