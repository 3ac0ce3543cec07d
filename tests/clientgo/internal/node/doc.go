// Package node is a stand-in for a Kubernetes node, for tests on a machine whose kernel settings a real
// kubelet must not change. It takes the place of five programs:
//
//   - The scheduler: it binds every pod whose claims are bound. It ignores affinity, spread and requests.
//   - The kubelet: it runs each pod's containers in Docker with their image, command, environment, user,
//     memory limit, volumes, probes, preStop sleep, grace period and restart backoff.
//   - The volume provisioner: each claim gets a directory.
//   - The cluster's DNS: it answers for Services and their pods from the EndpointSlices.
//   - kube-proxy: a Service's name resolves to its ready pods. Cluster IPs are not routed.
//
// The containers are on an internal Docker network, so they reach only each other and this host. Network
// policies are not enforced, and no image is pulled. A pod with a volume, variable or hook of another
// kind than the chart uses, or with several containers, stays pending, with the reason in its status.
//
// A test can freeze or disconnect a pod, and replace the DNS answers for a name.
//
// The node needs Linux, a local Docker engine and root, to listen on port 53 of its own network and to
// set the group of volumes.
package node
