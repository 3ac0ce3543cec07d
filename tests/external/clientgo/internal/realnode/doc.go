// Package realnode runs Kubernetes nodes for tests, with the real kubeadm, kubelet, containerd, kube-proxy and
// CoreDNS. It needs Linux, root and the Makefile's NODE_PROGRAMS.
//
// Each node has its own namespaces and cgroups, and its own /etc, /var, /run and /opt. It sees the host's root file
// system read-only, except for /tmp. The nodes of a cluster share a bridge in one more network namespace. Nothing
// connects that to the host's network, so clusters can run side by side on the same addresses.
//
// A node lives until a pipe from the test is closed, so it also ends if the test is killed.
//
// Unlike on a production node, a script stands in for systemd, kube-proxy and CoreDNS run outside pods, and neither
// network policies nor OOM priorities take effect.
package realnode
