// Package kubernetes runs a real kube-apiserver on standalone members and on the split system, over
// mutual TLS, and checks what client-go's informers see while a workload writes through it.
//
// The workload writes ConfigMaps, which the API server serves from its watch cache, and Events, which
// have leases and are watched in the store itself. Through kills, a rolling upgrade and a live
// migration from etcd:
//
//   - each informer gets every change once, in the order of the resource versions;
//   - its cache, and a consistent list from the API server, end up equal to the keys in the store;
//   - no informer and no watch cache of the API server lists again.
//
// After a restore with a revision bump, or the forced promotion of a standby, the informers must
// instead list again and drop the lost writes.
//
// The informers run in the program tests/external/clientgo/informer, which keeps Kubernetes out of this
// module's dependencies. The API server takes minutes to build, so the tests run only with
// -kubernetes; see `make test-kubernetes`.
package kubernetes
