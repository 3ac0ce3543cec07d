package realnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Cluster is a set of nodes on a network of their own.
type Cluster struct {
	Dir   string // has a folder for each node; the logs in it are kept if the test fails
	Nodes []*Node

	programs string
	network  *namespaces
	images   []string // the names that kubeadm expects
}

// NewCluster returns a cluster without nodes, which ends with the test. The test's package must be directly below
// tests/external/clientgo.
func NewCluster(t *testing.T) *Cluster {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("a Kubernetes node needs root")
	}
	programs, err := filepath.Abs("../../../../bin")
	must(t, err)
	dir, err := os.MkdirTemp("/tmp", "holdfast-nodes-")
	must(t, err)
	c := &Cluster{Dir: dir, programs: programs}
	t.Cleanup(func() { c.remove(t) })
	c.network, err = startNamespaces("unshare", "--net", "sh", "-ec", "ip link add br0 up type bridge; echo $$; cat")
	must(t, err)
	return c
}

// AddNode starts a node that has containerd and the control plane's images, and is ready for kubeadm.
func (c *Cluster) AddNode(t *testing.T) *Node {
	t.Helper()
	number := len(c.Nodes) + 1
	if number > maxNodes {
		t.Fatalf("a cluster has at most %d nodes", maxNodes)
	}
	n := &Node{Name: fmt.Sprint("node", number), IP: nodeIP(number), number: number, cluster: c}
	c.Nodes = append(c.Nodes, n)
	n.writeFiles(t)
	n.boot(t)
	n.loadControlPlane(t)
	return n
}

func (c *Cluster) remove(t *testing.T) {
	for _, n := range c.Nodes {
		n.Kill(t)
		os.RemoveAll(n.Path("/var/lib/containerd"))
	}
	if c.network != nil {
		must(t, c.network.close())
	}
	if t.Failed() {
		t.Log("the logs are in", filepath.Join(c.Dir, "node*/var/log"))
		return
	}
	must(t, os.RemoveAll(c.Dir))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
