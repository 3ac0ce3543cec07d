package kubeadm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/realnode"
)

// Without the toleration, the pods of a lost node would be replaced only after five minutes.
const rollingDeployment = `apiVersion: apps/v1
kind: Deployment
metadata: {name: rolling}
spec:
  replicas: 6
  minReadySeconds: 3
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector: {matchLabels: {app: rolling}}
  template:
    metadata: {labels: {app: rolling}}
    spec:
      containers: [{name: pause, image: %q}]
      tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}]
`

// maxFailoverPause is the lease of Kubernetes' own leader elections.
const maxFailoverPause = 15 * time.Second

// killLeader kills the node of Holdfast's leader in the middle of a rollout, which must finish without that node.
func (c *cluster) killLeader(t *testing.T) {
	c.first.WriteFile(t, "/var/tmp/rolling.yaml", fmt.Sprintf(rollingDeployment, c.Image(t, "pause")))
	c.first.Run(t, "kubectl apply -f /var/tmp/rolling.yaml; kubectl rollout status deployment rolling")
	c.awaitOK(t)
	c.first.Run(t, `kubectl rollout restart deployment rolling
		kubectl wait deployment rolling --for 'jsonpath={.status.updatedReplicas}=2' --timeout 2m`)

	name := c.onFirst(t, `holdfast status $TLS | awk '$2 == "leader" {print $1}'`)
	index := slices.IndexFunc(c.Nodes, func(n *realnode.Node) bool { return n.Name == name })
	if index < 0 {
		t.Fatalf("the leader %q is not a node", name)
	}
	leader := c.Nodes[index]
	survivors := slices.Delete(slices.Clone(c.Nodes), index, index+1)
	pause := c.whileWriting(t, survivors, func() {
		leader.Run(t, "test $(kubectl get deployment rolling -o jsonpath={.status.updatedReplicas}) -lt 6")
		leader.Kill(t)
		survivors[0].Await(t, "kubectl rollout status deployment rolling")
	})
	if pause > maxFailoverPause {
		t.Errorf("the API took no write for %s, want at most %s", pause, maxFailoverPause)
	}
	leader.Restart(t)
	c.awaitOK(t)
}
