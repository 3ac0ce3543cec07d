package ctl

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/config"
)

func TestEtcdctlKeepsAnExplicitTimeoutAndAllOtherCommands(t *testing.T) {
	parse := func(env string, args ...string) *defrag {
		return parseDefrag(config.Source{Args: args, Env: []string{env}})
	}
	require.Nil(t, parse("", "defrag", "--command-timeout=1s"))
	require.Nil(t, parse("ETCDCTL_COMMAND_TIMEOUT=1s", "defrag"))
	require.Nil(t, parse("ETCDCTL_ENDPOINTS=a:1", "defrag", "--endpoints=b:1"))
	require.Nil(t, parse("", "defrag", "--help"))
	require.Nil(t, parse("", "get", "defrag"))
	require.Nil(t, parse("", "de"))

	d := parse("ETCDCTL_ENDPOINTS=a:1,b:1", "--user", "root:a:b", "defr", "--cluster")
	require.Equal(t, []any{[]string{"a:1", "b:1"}, "root", "a:b", true, false},
		[]any{d.client.Endpoints, d.client.Username, d.client.Password, d.cluster, d.askPassword})
	require.True(t, parse("ETCDCTL_USER=root", "defrag").askPassword)
}

// fakeMember lists the given client URLs, and runs a function in place of a defragmentation.
type fakeMember struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	urls       []string
	defragment func(context.Context, *grpc.Server)
	server     *grpc.Server
}

func (m *fakeMember) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{Members: []*pb.Member{{ClientURLs: m.urls}}}, nil
}

func (m *fakeMember) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	m.defragment(ctx, m.server)
	return &pb.DefragmentResponse{}, ctx.Err()
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func (m *fakeMember) serve(t *testing.T) (address string) {
	t.Helper()
	l := listen(t)
	m.server = grpc.NewServer()
	pb.RegisterClusterServer(m.server, m)
	pb.RegisterMaintenanceServer(m.server, m)
	go func() { _ = m.server.Serve(l) }()
	t.Cleanup(m.server.Stop)
	return l.Addr().String()
}

func TestADefragmentationHasNoDeadlineButAMemberThatIsDownFails(t *testing.T) {
	hasDeadline := make(chan bool, 1)
	works := (&fakeMember{defragment: func(ctx context.Context, _ *grpc.Server) {
		_, has := ctx.Deadline()
		hasDeadline <- has
	}}).serve(t)
	dies := (&fakeMember{defragment: func(ctx context.Context, server *grpc.Server) {
		go server.Stop()
		<-ctx.Done()
	}}).serve(t)
	lists := (&fakeMember{urls: []string{dies, works}}).serve(t)
	run := func(timeout time.Duration, args ...string) (stdout, stderr string, err error) {
		var out, errs strings.Builder
		d := parseDefrag(config.Source{Args: append(args, "defrag")})
		d.timeout = timeout
		err = d.run(t.Context(), &out, &errs)
		return out.String(), errs.String(), err
	}

	stdout, stderr, err := run(time.Minute, "--cluster", "--endpoints", lists)
	require.EqualError(t, err, "the defragmentation failed at 1 of 2 endpoints")
	require.Contains(t, stderr, "Failed to defragment etcd member["+dies+"]")
	require.Contains(t, stdout, "Finished defragmenting etcd member["+works+"]")
	require.False(t, <-hasDeadline)

	paused, stopped := listen(t), listen(t)
	require.NoError(t, stopped.Close())
	_, stderr, err = run(100*time.Millisecond, "--endpoints", paused.Addr().String()+","+stopped.Addr().String())
	require.EqualError(t, err, "the defragmentation failed at 2 of 2 endpoints")
	require.Contains(t, stderr, "no response for 100ms")
}
