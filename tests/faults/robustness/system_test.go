package robustness

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// system is a cluster with relays between its processes.
type system struct {
	*framework.Cluster
	network *relay.Network
	// first are the names of the nodes that it began with. All of them are there again once a fault is over, though perhaps as
	// other members; one more may be there too.
	first []string
	// nonvoters are the replicas and learners that stay for the whole run.
	nonvoters []string
	// services are the processes that are no nodes.
	services []string
	// serving is the process behind each client URL.
	serving map[string]string
	disk    *disk // of the last node
	// token sends the token of the user worker. It is nil if the clients have none.
	token       grpc.DialOption
	authEnabled bool
	tokens      sync.Map // by user; see logIn
	balancer    string   // its URL, or ""
	// scale is the election timeout in seconds. It multiplies the bounds, and the pauses of the clients.
	scale time.Duration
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

// members returns the names of the voters that the system began with, and of the members that never vote.
func (s *system) members() []string { return slices.Concat(s.first, s.nonvoters) }

// Endpoints returns the client URLs of the proxies, or of all standalone members.
func (s *system) Endpoints() (urls []string) {
	if !s.standalone() {
		return s.Cluster.Endpoints()
	}
	for _, name := range s.members() {
		urls = append(urls, s.ClientURL(name))
	}
	return urls
}

// url returns the URL of a local port.
func (s *system) url(port int) string {
	if s.secure() {
		return "https://" + localAddress(port)
	}
	return "http://" + localAddress(port)
}

// stop ends those of the processes that run. They get the signal at the same time.
func (s *system) stop(t *testing.T, signal syscall.Signal, names ...string) {
	t.Helper()
	for _, name := range names {
		s.Signal(name, signal)
	}
	s.eventually(t, serviceBound, func() error {
		if left := except(names, except(names, s.Running()...)...); len(left) > 0 {
			return fmt.Errorf("VIOLATION %v do not exit after %v", left, signal)
		}
		return nil
	})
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
	var disk *disk
	if !sim.Active() { // a simulated kill moves the data directory, which therefore cannot be a mount point
		disk = mountDisk(t, filepath.Join(options.Data, names[len(names)-1]))
	}
	if options.TLS {
		options.Extra = map[string][]string{}
		for _, name := range names {
			options.Extra[name] = []string{tokenTTL}
		}
	}
	s := startRelayed(t, start, options)
	s.disk = disk
	s.describe(t, names)
	if s.secure() {
		s.enableAuth(t)
	}
	return s
}

// startRelayed starts a cluster whose processes reach each other through relays.
func startRelayed(t *testing.T, start func(testing.TB, framework.Options) *framework.Cluster, options framework.Options) *system {
	t.Helper()
	s := &system{network: relay.New(), serving: map[string]string{}, removed: map[string]bool{}, withTimeout: context.WithTimeout, scale: 1}
	t.Cleanup(s.network.Close)
	options.Via = func(tb testing.TB, name string, port int) int {
		tb.Helper()
		via, err := s.network.Listen(tb.Context(), name, localAddress(port))
		require.NoError(tb, err)
		return via
	}
	s.Cluster = start(t, options)
	return s
}

// describe finds out who is who.
func (s *system) describe(t *testing.T, names []string) {
	t.Helper()
	s.first = names
	for i, endpoint := range s.Endpoints() {
		if s.standalone() {
			s.serving[endpoint] = s.members()[i]
		} else {
			s.serving[endpoint] = fmt.Sprintf("proxy%d", i+1)
		}
	}
	s.services = except(s.Processes(), ofKind(s.Processes(), "node")...)
	s.identify(t, names)
}

// identify makes the named processes the nodes, and asks them for their IDs.
func (s *system) identify(t *testing.T, names []string) {
	t.Helper()
	var nodes []*node
	for _, name := range names {
		n := &node{name: name, conn: s.dialNode(t, name)}
		ctx, cancel := s.withTimeout(t.Context(), recoverTimeout)
		defer cancel()
		status, err := n.status(ctx)
		require.NoError(t, err)
		n.id = status.Header.MemberId
		for _, other := range nodes {
			require.NotEqual(t, other.id, n.id, "%s and %s say they are the same member", other.name, name)
		}
		nodes = append(nodes, n)
	}
	s.listing.Lock()
	defer s.listing.Unlock()
	s.nodes = nodes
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
