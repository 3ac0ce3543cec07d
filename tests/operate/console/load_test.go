package console_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

type period struct {
	Rate    float64
	Methods map[string]period
}

type load struct {
	Periods []period
	Watches []struct {
		Client     struct{ User string }
		Prefix     struct{ Text string }
		Count, Lag int
	}
}

func (l load) watches() (lines []string) {
	for _, w := range l.Watches {
		lines = append(lines, fmt.Sprintf("%s %s %d lagging=%t", w.Client.User, w.Prefix.Text, w.Count, w.Lag > 0))
	}
	return lines
}

// The clients use another member than the console.
func TestWatchesAndMethodsOfTheWholeCluster(t *testing.T) {
	url := consoleURL(t, "https")
	c := framework.StandaloneCluster(t, framework.Options{
		TLS: true, Args: []string{"--bcrypt-cost=4"}, Extra: map[string][]string{"s1": {"--listen-console-urls", url}},
	})
	root, alice, v := c.ClientAs(t, "root", c.Endpoints()[1]), c.ClientAs(t, "alice", c.Endpoints()[2]), visitorAs(t, c, url, "root")
	enableAuth(t, root)
	alice.Watch(t.Context(), "/team/a/x")
	alice.Watch(t.Context(), "/team/a/", clientv3.WithPrefix())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	unread, err := pb.NewWatchClient(c.ConnAs(t, "root", c.Endpoints()[1])).Watch(ctx)
	require.NoError(t, err)
	require.NoError(t, unread.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("/big/value")}}}))
	_, err = unread.Recv()
	require.NoError(t, err)
	for range 40 { // more than gRPC's largest window
		put(t, root, "/big/value", strings.Repeat("v", 1<<20))
	}

	awaitJSON(t, v, "/api/load", func(ct *assert.CollectT, l load) {
		require.Equal(ct, []string{"root /big/ 1 lagging=true", "alice /team/a/ 2 lagging=false"}, l.watches())
	})
	cancel()
	awaitJSON(t, v, "/api/load", func(ct *assert.CollectT, l load) {
		require.Equal(ct, []string{"alice /team/a/ 2 lagging=false"}, l.watches())
		var all, puts, parts float64
		for _, p := range l.Periods {
			all, puts = all+p.Rate, puts+p.Methods["Put"].Rate
			for _, part := range p.Methods {
				parts += part.Rate
			}
		}
		require.InDelta(ct, 40.0/5, puts, 0.01) // a period has 5 seconds
		require.InDelta(ct, all, parts, 0.01)
	})
	visitorAs(t, c, url, "alice").get(t, http.StatusForbidden, "/api/load")
}
