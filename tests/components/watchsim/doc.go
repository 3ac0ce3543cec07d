// Package watchsim runs real watch-hubs and proxies against a model of the consensus tier in
// simulated time, so an hour of faults takes minutes. They are connected by a bus that drops,
// duplicates, delays and reorders messages, and by connections that can be stalled. Clients use
// every watch option and read at their own pace.
//
// Each watch response is checked immediately against the model's history:
//
//   - Every requested change arrives once, in order, complete and with its previous value.
//   - A new watch starts no earlier than any revision that its proxy has sent to a client.
//   - No event arrives at or below the revision of an earlier progress notification.
//   - A watch ends as compacted only if it was behind the compact revision.
//   - A client's stream ends only when its proxy does.
//   - A watch that requires a leader gets each write within 5 s or ends, and ends only during a fault
//     that stops delivery.
//   - All writes are delivered after every fault, and during faults that may only affect latency.
//
// Usage:
//
//	go test ./tests/components/watchsim                           fixed seeds
//	go test ./tests/components/watchsim -seed=42 -v               one seed
//	go test ./tests/components/watchsim -duration=10m -timeout=0  other seeds, for the given duration
//
// A seed determines the faults, their order and the clients' requests, but not goroutine
// scheduling. Rerunning a seed is therefore likely, but not certain, to reproduce a failure.
package watchsim
