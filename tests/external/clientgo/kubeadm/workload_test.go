package kubeadm

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func (c *cluster) startPods(t *testing.T) {
	t.Helper()
	c.first.Run(t, "kubectl create deployment steady --replicas 3 --image "+c.Image(t, "pause"))
	c.first.Run(t, "kubectl rollout status deployment steady")
}

// fill stores 100 MB of random data.
func (c *cluster) fill(t *testing.T) {
	t.Helper()
	const objects = 2000
	const objectBytes = 50_000
	configMaps := clientOf(t, c.first).CoreV1().ConfigMaps("default")
	var group errgroup.Group
	group.SetLimit(4)
	for i := range objects {
		group.Go(func() error {
			data := make([]byte, objectBytes)
			rand.Read(data)
			_, err := configMaps.Create(t.Context(), &corev1.ConfigMap{
				Name:       fmt.Sprint("fill-", i),
				BinaryData: map[string][]byte{"data": data},
			}, metav1.CreateOptions{})
			return err
		})
	}
	must(t, group.Wait())
}

// fingerprint identifies the containers of startPods and the data of fill.
func (c *cluster) fingerprint(t *testing.T) string {
	t.Helper()
	found := c.onFirst(t, `kubectl get pods -l app=steady -o jsonpath="{..containerStatuses[*]['containerID','state']} "
		etcdctl $TLS --command-timeout 1m get --prefix /registry/configmaps/default/fill- | cksum`)
	if strings.Count(found, "containerd://") != 3 || strings.Count(found, "running") != 3 {
		t.Fatal("want three running containers, found", found)
	}
	return found
}

// checkNewPodRuns needs working watches in the controller manager, the scheduler and a kubelet.
func (c *cluster) checkNewPodRuns(t *testing.T) {
	t.Helper()
	c.first.Run(t, `job=$(kubectl create job check-$EPOCHSECONDS -o name --image `+c.Image(t, "pause")+` -- pause -v)
		kubectl wait $job --for condition=Complete --timeout 6m`)
}
