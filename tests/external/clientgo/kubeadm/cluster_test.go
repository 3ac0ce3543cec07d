package kubeadm

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/realnode"
)

// cluster is a Kubernetes cluster as the reader of the page sees it.
type cluster struct {
	*realnode.Cluster
	first *realnode.Node
}

// startCluster creates a cluster of one node.
func startCluster(t *testing.T, config realnode.Config) *cluster {
	t.Helper()
	if *image == "" {
		t.Fatal("-image is empty: run make test-kubeadm or make test-conformance")
	}
	c := &cluster{Cluster: realnode.NewCluster(t)}
	c.first = c.AddNode(t)
	c.first.LoadImages(t, *image)
	c.first.Init(t, config)
	return c
}

func (c *cluster) growToThree(t *testing.T) {
	for len(c.Nodes) < 3 {
		n := c.AddNode(t)
		n.LoadImages(t, *image)
		n.Join(t)
	}
}

// shell returns the start of a script for a node: the page's definitions, and the variables that it leaves to the
// reader.
func (c *cluster) shell(t *testing.T, n *realnode.Node) string {
	t.Helper()
	var members []string
	for _, member := range c.Nodes {
		members = append(members, fmt.Sprintf("%s=https://%s:2380", member.Name, member.IP))
	}
	return blocks(t, "Prepare the nodes", 1)[0] +
		fmt.Sprintf("ADDRESS=%s MEMBERS=%s ETCD_IMAGE=%s\n", n.IP, strings.Join(members, ","), c.Image(t, "etcd"))
}

func (c *cluster) onFirst(t *testing.T, script string) string {
	t.Helper()
	return c.first.Run(t, c.shell(t, c.first)+script)
}

// onAll runs a script on all nodes at once.
func (c *cluster) onAll(t *testing.T, script string) {
	t.Helper()
	var group errgroup.Group
	for _, n := range c.Nodes {
		shell := c.shell(t, n)
		group.Go(func() error {
			_, err := n.Try(t.Context(), shell+script)
			return err
		})
	}
	must(t, group.Wait())
}

// awaitImage waits until every node's store runs from the image, and the whole control plane is ready.
func (c *cluster) awaitImage(t *testing.T, image string) {
	t.Helper()
	for _, n := range c.Nodes {
		n.Await(t, fmt.Sprintf(`kubectl get --raw /readyz
			kubectl -n kube-system wait pod/etcd-%s --for 'jsonpath={.spec.containers[0].image}=%s'`, n.Name, image))
	}
	c.first.Await(t, "kubectl -n kube-system wait pods --all --for condition=Ready")
}

func clientOf(t *testing.T, n *realnode.Node) kubernetes.Interface {
	t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", n.Kubeconfig())
	must(t, err)
	config.Dial = n.DialContext
	config.Proxy = http.ProxyURL(nil)
	config.QPS = -1
	client, err := kubernetes.NewForConfig(config)
	must(t, err)
	return client
}
