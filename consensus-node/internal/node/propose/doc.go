// Package propose batches writes into Raft entries and waits for their outcomes.
//
// A Packer queues the writes of all streams, combines them into one entry, called a pack (up to PackBytesMax,
// or a single larger or exclusive request), and proposes it. An idle node proposes at once. While
// PacksInFlight packs await their outcome, the next one waits for more writes unless it is full. On saturated
// CPUs it waits for an outcome, so all writes that arrive during one round of append, replication and apply share
// an entry. Otherwise it waits only briefly (packGap), so that far members or slow disks do not make a write wait
// for those of other clients. Never more than PacksInFlightMax packs are in flight.
//
// Lease commands (grants, revokes, expiries, checkpoints and changes of the lease-service membership) are
// urgent. They have their own queue, which puts cannot fill, and go first in the next entry, but leave at
// least half of an entry, or every fourth entry, to ordinary writes. Ordinary writes wait while
// InFlightBytesMax is in flight, and while apply would have to wait for the disk, which would delay reads.
// That limit is below Raft's own (raftnode's UncommittedBytesMax), which leaves capacity for urgent writes.
//
// A write fails with "too many requests" if its queue is full, if its caller has gone when it is
// dequeued (Write.Wanted), or if Raft's limit is reached, which happens only when packs time out
// before they commit. On a node that is not the leader nothing waits: Raft refuses every write, and
// the caller may retry at the leader.
//
// Each write gets exactly one Outcome, of one of three kinds: the result of apply; NotProposed,
// which guarantees that the write did not and will not happen; or an error, such as a timeout, that
// leaves this unknown. No write is proposed twice.
//
// # CPU saturation
//
// An entry costs every member a sync and several messages, as much CPU time as dozens of puts in
// it. When CPU is scarce, proposing at once keeps entries small and raises latency for all writers.
// So while the CPUs are saturated (Config.Saturated), ordinary writes linger until the queue
// reaches 80% of the recent peak concurrency: clients that got their responses together send again
// together. They wait at most LingerPerWriter per writer and LingerMax in total, and not at all if
// concurrency is low, the entry is full or an urgent write is queued. Writes that arrive at a fixed
// rate pay for the saved CPU time with this delay. With spare CPU, lingering would gain nothing and
// is disabled.
//
// # Lost proposals
//
// Raft may accept an entry and lose it in a leader change. This is detected when an entry of a
// later term is applied. Terms never decrease along a log, so no entry of an earlier term can
// commit after it, and all entries before it have been applied here with their outcomes. A write
// that still waits from an earlier term is therefore lost and reported as NotProposed; retrying it
// cannot apply it twice. The exception is an installed snapshot, which carries no outcomes, so
// writes up to its index are reported as unknown. A leader change thus delays writers by one
// election rather than by a request timeout.
package propose
