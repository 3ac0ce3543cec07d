package kubeadm

import (
	"fmt"
	"testing"
)

func (c *cluster) awaitOK(t *testing.T) { c.awaitStatus(t, "test $problems = 0; grep -q ^ok: status") }

func (c *cluster) awaitStatus(t *testing.T, check string) {
	t.Helper()
	script := fmt.Sprintf(`{ %s } | tee status
		test $(grep -cE '^node[0-9] +(leader|follower) ' status) = %d
		problems=$(grep -cE '^(warning|degraded|failed):' status || true)
		%s`, blocks(t, "Check the cluster", 2)[0], len(c.Nodes), check)
	t.Log(c.first.Await(t, c.shell(t, c.first)+script))
}
