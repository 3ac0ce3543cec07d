// Package reachability tests how leases, watches and health checks get around particular broken links.
// Package robustness checks the general guarantees on every link.
//
// The tests run in simulated time, except for the cases with etcd or a released build.
package reachability
