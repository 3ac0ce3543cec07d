// Command bench compares Holdfast with etcd under the same load, on the same machine and file
// system, in one session.
//
// For each row (workload), it starts one system at a time with fresh data, pinned to one CPU while
// the load generator runs on another. The systems alternate (etcd, standalone, split, etcd, ...)
// for -runs rounds, five by default, so that changes in machine speed affect all of them. A row
// that measures the cost of background activity has a base row with the load alone. If both are
// selected, they alternate on each system and the table includes their ratios.
//
//	go run ./bench                              all rows
//	go run ./bench -row='put-.*' -runs=7        rows whose whole name matches
//	go run ./bench -list                        list the rows
//
// # Systems
//
// The systems are etcd, standalone (bin/holdfast) and split (NATS, consensus nodes, watch-hubs,
// lease-services and two proxies). Rows use three nodes, or one if their name ends in -one. All
// systems run with their defaults or with the same flags, and sync every write before acknowledging
// it. Clients are spread evenly over the endpoints. The single client of put-1 connects to the
// leader, or to a proxy in the split system. Rows that need a tmpfs are skipped with a message if
// -tmpfs does not name one.
//
// # Rows without a fixed duration
//
// put-catchup kills a follower that no client uses and lets it miss more entries than the logs
// retain. It measures from the restart until the follower has applied what the leader had applied a
// moment earlier. The run fails if the follower catches up without a snapshot.
//
// failover kills and restarts the leader five times per run while one client writes. The client
// stays with a responding endpoint, allows 100 ms per call, and moves to the next endpoint
// immediately after a failure. Measurement runs from the kill until one second after the first
// write through the new leader, or until the end of a gap that began within that second.
//
// In both rows, all nodes agree on a leader before each kill, -seconds has no effect, and -warmup
// is the delay before a kill.
//
// memory-million kills a node that holds a million keys and measures from its restart to its first
// response. put-compact-million, put-defragment-million and put-snapshot-million measure the load
// alone for -seconds, and then for the duration of the maintenance operation.
//
// # Control plane rows
//
// The control-plane rows start calls at random times whether or not earlier ones have returned, and count latency
// from when a call was due. docs/performance.md describes their load.
//
// # Rows with TLS and authentication
//
// The rows with -cert or -token in their names, and the login storms, run every system with mutual TLS
// and authentication, as a user with a permission for one key range. A login storm measures puts
// while 200 other clients log in; it continues past -seconds until 20 further puts have finished.
//
// # Results
//
// Each measurement is a JSON line in the results file, with these fields:
//
//   - row, system, run, ops_per_s, p50_ms and p99_ms.
//   - cpu_us_per_op: user and kernel time of all the system's processes.
//   - rss_mb: the sum of their peak resident memory.
//   - gap_ms and gap_median_ms (failover): the longest time between two acknowledged writes around
//     each kill, as the maximum and the median over the kills.
//   - quiet_p99_ms and x_quiet (maintenance rows): the p99 before the operation, and the factor by
//     which it grew.
//   - loaded_mb, start_ms and started_mb (memory-million): the memory of all processes with the
//     data loaded, the restart time, and the peak memory of the restarted node.
//   - commit_p99_ms: the p99 of operations that overlapped a write to a node's bbolt file, detected
//     by its modification time.
//   - endpoint_p50_ms and endpoint_p99_ms: latency per endpoint, if clients stay with one.
//   - logins_per_s (login storms): answered logins per second beside the puts.
//   - server_cpu and load_cpu: the share of one CPU used by the system and by the load generator.
//     If load_cpu is near 1, the generator was the bottleneck and the output says so. In that case
//     ops_per_s and the latencies say little about the system, but cpu_us_per_op remains valid.
//   - others_cpu: the share of the servers' CPU used by other programs, which adds noise.
//
// The output ends with a table of the medians, their spread and the ratios to etcd.
//
// With -profile DIR, each server's CPU and allocation profiles for the measured interval are
// written to DIR for go tool pprof, or its execution trace with -trace.
// Use such runs for diagnosis, not for comparison.
package main
