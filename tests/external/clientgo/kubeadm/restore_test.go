package kubeadm

import "testing"

func (c *cluster) restore(t *testing.T) {
	c.checkRestore(t, blocks(t, "Restore a snapshot", 3)...)
	c.awaitOK(t)
}

// restoreWithoutFlags follows Kubernetes' documentation, which gives etcdutl neither the member's name nor its URL,
// and restarts the components that have caches.
func (c *cluster) restoreWithoutFlags(t *testing.T) {
	c.checkRestore(t, `pods='kube-controller-manager kube-scheduler kube-apiserver etcd'
		for pod in $pods; do stop_pod $pod; done
		rm -r /var/lib/etcd
		etcdutl --data-dir /var/lib/etcd snapshot restore saved.db
		for pod in $pods; do start_pod $pod; done
		systemctl restart kubelet`)
	t.Log(c.onFirst(t, blocks(t, "Check the cluster", 2)[0]))
}

// checkRestore checks that the steps take a cluster of one node back to a snapshot.
func (c *cluster) checkRestore(t *testing.T, steps ...string) {
	t.Helper()
	c.first.Run(t, "kubectl create configmap marker --from-literal state=saved")
	c.first.Await(t, "kubectl -n kube-system wait pod/etcd-node1 --for condition=Ready")
	c.onFirst(t, blocks(t, "Save a snapshot", 1)[0])
	c.first.Run(t, `kubectl patch configmap marker --patch '{"data": {"state": "changed"}}'`)
	for _, step := range steps {
		c.onFirst(t, step)
	}
	c.first.Await(t, "kubectl get --raw /readyz")
	if state := c.first.Run(t, "kubectl get configmap marker -o jsonpath={.data.state}"); state != "saved" {
		t.Fatalf("the restored ConfigMap has the state %q", state)
	}
}
