package kubeadm

import (
	"testing"
	"time"
)

const maxMovePause = time.Minute

func (c *cluster) move(t *testing.T) {
	pause := c.whileWriting(t, c.Nodes, func() {
		for i, step := range blocks(t, "Move a cluster from etcd", 3) {
			start := time.Now()
			c.onAll(t, step)
			t.Logf("step %d took %.1f s", i+1, time.Since(start).Seconds())
		}
		c.awaitImage(t, *image)
	})
	if pause > maxMovePause {
		t.Errorf("the API took no write for %s, want at most %s", pause, maxMovePause)
	}
	c.awaitOK(t)
}

func (c *cluster) goBack(t *testing.T) {
	restore := blocks(t, "Restore a snapshot", 3)
	additions := blocks(t, "Go back to etcd", 2)
	c.onAll(t, "rm -f saved.db")
	c.whileWriting(t, c.Nodes, func() {
		c.onAll(t, restore[0])
		c.onFirst(t, additions[0])
		for _, n := range c.Nodes[1:] {
			c.first.Run(t, "cp saved.db "+n.Path("$HOME"))
		}
		c.onAll(t, restore[1])
		c.onAll(t, additions[1])
		c.onAll(t, restore[2])
		c.awaitImage(t, c.Image(t, "etcd"))
	})
	c.recordConfig(t, "etcd:\n  local:\n")
}
