package robustness

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/relay"
)

// system is a cluster with relays between its processes.
type system struct {
	*framework.Cluster
	network *relay.Network
	// first are the names of the nodes that it began with. All of them are there again once a fault is over, though perhaps as
	// other members; one more may be there too.
	first []string
	// services are the processes that are no nodes.
	services []string
	// serving is the process behind each client URL.
	serving map[string]string
	disk    *disk // of the last node
	// token sends the token of the user worker. It is nil if the clients have none.
	token       grpc.DialOption
	authEnabled bool
	// withTimeout bounds the waits for a recovery.
	withTimeout func(context.Context, time.Duration) (context.Context, context.CancelFunc)

	removed map[string]bool // processes that ended because their member was removed
	later   int             // how many names were given to nodes that came later
	listing sync.Mutex
	nodes   []*node // the members: a learner is none of them yet. Clients look at it too
}

// standalone reports whether each node runs the whole system.
func (s *system) standalone() bool { return s.Name != "split" }

// oracle reports whether the system is etcd.
func (s *system) oracle() bool { return strings.HasPrefix(s.Name, "etcd") }

// present are the nodes that are members now, less those named.
func (s *system) present(less ...string) []*node {
	s.listing.Lock()
	defer s.listing.Unlock()
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return slices.Contains(less, n.name) })
}

// names are the nodes' names.
func (s *system) names() (out []string) {
	for _, n := range s.present() {
		out = append(out, n.name)
	}
	return out
}

// node is the one of that name.
func (s *system) node(t *testing.T, name string) *node {
	t.Helper()
	for _, n := range s.present() {
		if n.name == name {
			return n
		}
	}
	require.Fail(t, "no node is called "+name)
	return nil
}

func (s *system) enter(n *node) {
	s.listing.Lock()
	defer s.listing.Unlock()
	s.nodes = append(s.nodes, n)
}

func (s *system) leave(n *node) {
	s.listing.Lock()
	defer s.listing.Unlock()
	s.nodes = slices.DeleteFunc(s.nodes, func(other *node) bool { return other.id == n.id })
}

// Processes are the names of all processes that are there, less those whose members were removed.
func (s *system) Processes() []string {
	return slices.DeleteFunc(s.Cluster.Processes(), func(name string) bool { return s.removed[name] })
}

// skipFault reports as a skipped subtest that a fault cannot be injected here. The other faults still run.
func skipFault(t *testing.T, name, reason string) {
	t.Helper()
	t.Run(name, func(t *testing.T) { need.That(t, false, "%s", reason) })
}

func startSystem(t *testing.T, kind string) *system {
	t.Helper()
	return startWith(t, kind, framework.Options{TLS: *secureFlag})
}

// startWith starts a system with the given options. With TLS, it also enables authentication.
func startWith(t *testing.T, kind string, options framework.Options) *system {
	t.Helper()
	require.True(t, *releaseFlag == "" || options.Build != nil, "only TestAvailability takes -release")
	s := &system{network: relay.New(), serving: map[string]string{}, removed: map[string]bool{}, withTimeout: context.WithTimeout}
	t.Cleanup(s.network.Close)
	start, names := framework.Split, []string{"n1", "n2", "n3"}
	switch kind {
	case "standalone":
		start, names = framework.StandaloneCluster, []string{"s1", "s2", "s3"}
	case "etcd":
		start, names = framework.EtcdCluster, []string{"s1", "s2", "s3"}
	default:
		require.Equal(t, "split", kind)
	}
	if !relay.Identifies() {
		skipFault(t, "cuts", "links can be cut only on Linux")
	}
	options.Data = t.TempDir()
	s.disk = mountDisk(t, filepath.Join(options.Data, names[len(names)-1]))
	options.Via = func(tb testing.TB, name string, port int) int {
		tb.Helper()
		via, err := s.network.Listen(tb.Context(), name, localAddress(port))
		require.NoError(tb, err)
		return via
	}
	if options.TLS {
		options.Extra = map[string][]string{}
		for _, name := range names {
			options.Extra[name] = []string{tokenTTL}
		}
	}
	s.Cluster = start(t, options)
	s.describe(t, names)
	if s.secure() {
		s.enableAuth(t)
	}
	return s
}

// describe finds out who is who.
func (s *system) describe(t *testing.T, names []string) {
	t.Helper()
	for i, endpoint := range s.Endpoints() {
		if s.standalone() {
			s.serving[endpoint] = names[i]
		} else {
			s.serving[endpoint] = fmt.Sprintf("proxy%d", i+1)
		}
	}
	s.first, s.nodes, s.services = names, nil, nil
	for _, name := range names {
		n := &node{name: name, conn: s.dialNode(t, name)}
		ctx, cancel := s.withTimeout(t.Context(), recoverTimeout)
		defer cancel()
		status, err := n.status(ctx)
		require.NoError(t, err)
		n.id = status.Header.MemberId
		for _, other := range s.nodes {
			require.NotEqual(t, other.id, n.id, "%s and %s say they are the same member", other.name, name)
		}
		s.enter(n)
	}
	for _, name := range s.Processes() {
		if !slices.Contains(names, name) {
			s.services = append(s.services, name)
		}
	}
}

// dialNode is a connection to the port on which a node answers for itself.
func (s *system) dialNode(t *testing.T, name string) *grpc.ClientConn {
	t.Helper()
	return s.ConnAs(t, root, s.nodeURL(name))
}

// nodeURL returns the URL of that port.
func (s *system) nodeURL(name string) string {
	if s.standalone() {
		return s.ClientURL(name)
	}
	return s.AdminURL(name)
}

// leader is the node that says it leads; it waits until one does.
func (s *system) leader(t *testing.T) *node {
	t.Helper()
	ctx, cancel := s.withTimeout(t.Context(), recoverTimeout)
	defer cancel()
	for {
		for _, n := range s.present() {
			bounded, cancel := s.withTimeout(ctx, time.Second)
			status, err := n.status(bounded)
			cancel()
			if err == nil && status.Leader == n.id {
				return n
			}
		}
		select {
		case <-time.After(pollPause):
		case <-ctx.Done():
			require.Fail(t, "no node leads")
		}
	}
}

// between is the links between two sets of processes, both ways.
func between(a, b []string) (links []relay.Link) {
	return append(oneWay(a, b), oneWay(b, a)...)
}

// oneWay is the links from each of a to each of b.
func oneWay(a, b []string) (links []relay.Link) {
	for _, from := range a {
		for _, to := range b {
			if from != to {
				links = append(links, relay.Link{From: from, To: to})
			}
		}
	}
	return links
}

// others are all processes but one.
func (s *system) others(name string) []string {
	return slices.DeleteFunc(s.Processes(), func(other string) bool { return other == name })
}
