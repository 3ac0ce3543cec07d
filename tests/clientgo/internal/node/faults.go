package node

import (
	"context"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
)

// Freeze stops a pod's processes until the caller calls heal. Its kernel keeps their connections open.
func (n *Node) Freeze(ctx context.Context, pod *corev1.Pod) (heal func() error, err error) {
	return n.inject(ctx, pod, []string{"pause"}, []string{"unpause"})
}

// Disconnect takes a pod off the network until the caller calls heal. Its peers get no notice, as when
// its node fails.
func (n *Node) Disconnect(ctx context.Context, pod *corev1.Pod) (heal func() error, err error) {
	return n.inject(ctx, pod, []string{"network", "disconnect", n.network.name},
		[]string{"network", "connect", "--ip=" + pod.Status.PodIP, n.network.name})
}

// inject runs one Docker command on the pod's container, and returns a function that runs the other.
func (n *Node) inject(ctx context.Context, pod *corev1.Pod, fault, repair []string) (func() error, error) {
	id, err := docker(ctx, "ps", "--quiet", "--filter=network="+n.network.name,
		"--filter=label=namespace="+pod.Namespace, "--filter=label=pod="+pod.Name)
	if err != nil {
		return nil, err
	}
	if id == "" {
		return nil, fmt.Errorf("%s has no running container", pod.Name)
	}
	if _, err := docker(ctx, append(fault, id)...); err != nil {
		return nil, err
	}
	return func() error {
		_, err := docker(ctx, append(repair, id)...)
		return err
	}, nil
}

// Resolver returns the addresses for a DNS answer. After an error, the query gets no answer.
type Resolver func() ([]netip.Addr, error)

// OverrideDNS answers the pods' queries for SERVICE.NAMESPACE.svc from a resolver until the caller
// calls restore. The calls of the resolver do not overlap. Lookup is not affected.
func (n *Node) OverrideDNS(host string, resolver Resolver) (restore func()) {
	n.overrides.Store(host, resolver)
	return func() { n.overrides.Delete(host) }
}

func (n *Node) resolve(host string) ([]netip.Addr, error) {
	if resolver, ok := n.overrides.Load(host); ok {
		return resolver.(Resolver)()
	}
	return n.Lookup(host), nil
}
