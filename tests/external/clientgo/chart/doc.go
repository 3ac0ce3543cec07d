// Package chart installs the Helm chart and the plain manifests on a real Kubernetes node, and operates them
// while a client writes and watches. `make test-chart` builds the programs and images that it needs.
//
// Each shape is a subtest with a subtest for each step. Every step can follow the installation alone:
//
//	make test-chart STEPS='split/(scale-to-1|restore)'
//
// A shape is named after its namespace, which is holdfast for the plain manifests.
//
// A failed run prints the directory that has the logs of all pods and of the control plane.
package chart
