package chart

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// stallProxies stops all proxies for a while, as a starved node does. One then continues, and must not be killed.
// The other stays frozen, and must be.
func stallProxies(t *testing.T, r *release) {
	const stall = 8 * time.Second
	r.replacePods(t, "proxy", "proxy.livenessTimeoutSeconds=10")
	proxies := r.pods(t, "proxy")
	resume := freeze(t, r.cluster, &proxies[0])
	killed := r.freezeUntilKilled(t, &proxies[1])
	time.Sleep(stall)
	resume()
	r.awaitRestart(t, &proxies[1], killed, 30*time.Second)
	if r.restarted(t, &proxies[0]) {
		t.Errorf("a stall of %v has restarted %s", stall, proxies[0].Name)
	}
}

// strictLiveness checks the default, which saves short leases without a balancer.
func strictLiveness(t *testing.T, r *release) {
	proxy := &r.pods(t, "proxy")[0]
	r.awaitRestart(t, proxy, r.freezeUntilKilled(t, proxy), pauseMax)
}

// freezeUntilKilled freezes a proxy. The channel gets the time after which a connection to it has ended.
func (r *release) freezeUntilKilled(t *testing.T, pod *corev1.Pod) <-chan time.Duration {
	t.Helper()
	freeze(t, r.cluster, pod)
	began := time.Now()
	conn, err := r.node.DialContext(r.ctx, "tcp", pod.Status.PodIP+":2379")
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	killed := make(chan time.Duration, 1)
	go func() {
		io.Copy(io.Discard, conn)
		killed <- time.Since(began)
	}()
	return killed
}

func (r *release) awaitRestart(t *testing.T, pod *corev1.Pod, killed <-chan time.Duration, limit time.Duration) {
	t.Helper()
	r.await(t, func(context.Context) error {
		if len(killed) == 0 || !r.restarted(t, pod) {
			return fmt.Errorf("%s has not restarted", pod.Name)
		}
		return nil
	})
	delay := <-killed
	t.Log("the frozen proxy was killed after", delay.Round(100*time.Millisecond))
	if delay > limit {
		t.Errorf("want at most %v", limit)
	}
}

// restarted reports whether a pod's container has been replaced since the pod was read.
func (r *release) restarted(t *testing.T, pod *corev1.Pod) bool {
	t.Helper()
	now, err := r.Client.CoreV1().Pods(r.name).Get(r.ctx, pod.Name, metav1.GetOptions{})
	must(t, err)
	return now.Status.ContainerStatuses[0].RestartCount > pod.Status.ContainerStatuses[0].RestartCount
}
