// Package chart installs the Helm chart with Helm on a real kube-apiserver and kube-controller-manager, and
// operates it while a client writes and watches. A stand-in node runs the pods in Docker. `make test-chart`
// builds the programs and images that it needs.
//
// Each shape is a subtest with a subtest for each step. Every step can follow the installation alone:
//
//	make test-chart STEPS='split/(scale-to-1|restore)'
//
// A failed run prints the directory that has the logs of all pods and of the control plane.
package chart
