// Package kubeadm tests Holdfast as the store of real Kubernetes clusters. `make test-kubeadm` runs the commands of
// docs/kubeadm.md, and `make test-conformance` runs Kubernetes' own tests.
package kubeadm
