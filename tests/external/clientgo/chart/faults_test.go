package chart

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// fault affects a pod until the caller calls heal.
type fault func(t *testing.T, c *cluster, pod *corev1.Pod) (heal func())

// freeze stops a pod's process. The kernel keeps its connections open.
func freeze(t *testing.T, c *cluster, pod *corev1.Pod) (heal func()) {
	id := strings.TrimPrefix(pod.Status.ContainerStatuses[0].ContainerID, "containerd://")
	send := func(signal string) { c.node.Run(t, "ctr -n k8s.io tasks kill --signal "+signal+" "+id) }
	send("SIGSTOP")
	return func() { send("SIGCONT") }
}

// disconnect drops a pod's packets. Its peers get no notice, as when its node fails.
func disconnect(t *testing.T, c *cluster, pod *corev1.Pod) (heal func()) {
	const rules = `for match in "FORWARD -s" "FORWARD -d" "INPUT -s"; do iptables -w %s $match %s -j DROP; done`
	c.node.Run(t, fmt.Sprintf(rules, "--insert", pod.Status.PodIP))
	return func() { c.node.Run(t, fmt.Sprintf(rules, "--delete", pod.Status.PodIP)) }
}
