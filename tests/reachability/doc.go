// Package reachability tests how leases, watches and health checks get around particular broken links.
// Package robustness checks the general guarantees on every link.
package reachability
