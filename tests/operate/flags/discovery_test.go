package flags

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestDiscoveryService(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"etcd": framework.Etcd, "holdfast": framework.Standalone} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			service := start(t, framework.Options{})
			flags := func(s *server, i int) []string {
				return append(asFlags(s.urls()), fmt.Sprint("--name=m", i), "--heartbeat-interval=20", "--election-timeout=200",
					"--discovery-token=blue", "--discovery-endpoints="+service.Endpoints()[0])
			}
			first, second, late := newServer(t), newServer(t), newServer(t)
			require.Contains(t, first.refusal("holdfast", flags(first, 1)...), "etcdctl put /_etcd/registry/blue/_config/size NUMBER")
			_, err := service.Client(t).Put(t.Context(), "/_etcd/registry/blue/_config/size", "2")
			require.NoError(t, err)

			first.start(flags(first, 1)...)
			first.await("stderr", "waiting for the other members")
			first.stop()
			first.start(flags(first, 1)...) // keeps its place
			second.start(flags(second, 2)...)
			first.awaitReady()
			second.awaitReady()
			require.Contains(t, late.refusal("holdfast", flags(late, 3)...), "already has its 2 members")

			list, err := service.ClientAt(t, first.clientURL()).MemberList(t.Context())
			require.NoError(t, err)
			require.Len(t, list.Members, 2)
			for _, m := range list.Members { // etcd registers a member under its ID
				entry, err := service.Client(t).Get(t.Context(), fmt.Sprintf("/_etcd/registry/blue/members/%x", m.GetID()))
				require.NoError(t, err)
				require.Len(t, entry.Kvs, 1)
				require.Equal(t, m.GetName()+"="+m.GetPeerURLs()[0], string(entry.Kvs[0].Value))
			}

			service.Stop(t)
			second.stop()
			second.start(flags(second, 2)...) // a restart does not need the service
			second.awaitReady()
		})
	}
}

func TestDiscoveryServiceWithTLSAndAuth(t *testing.T) {
	t.Parallel()
	service := framework.Etcd(t, framework.Options{TLS: true})
	for _, command := range []string{"put /_etcd/registry/blue/_config/size 1", "user add root:secret", "user grant-role root root", "auth enable"} {
		_, stderr, err := service.Etcdctl(t, strings.Fields(command)...)
		require.NoError(t, err, stderr)
	}
	s := newServer(t)
	flags := append(asFlags(s.urls()), "--discovery-token=blue", "--discovery-endpoints="+service.Endpoints()[0])
	for _, arg := range service.TLSFlags(t, "guest") {
		flags = append(flags, strings.Replace(arg, "--", "--discovery-", 1))
	}
	require.Contains(t, s.refusal("holdfast", append(slices.Clone(flags), "--discovery-user=root:wrong")...), "the discovery service refused this member")
	s.start(append(flags, "--discovery-user=root", "--discovery-password=secret")...)
	s.awaitReady()
}
