// Package raftnode runs one member of the consensus group. It drives Raft, writes the log, passes
// committed entries to the state machine and obtains read indexes.
//
// # Guarantees
//
//   - [Applier.Apply] receives every committed entry once per process start, in order, on one goroutine, and
//     only after the entry is durable in this node's log.
//   - No vote request, vote or append acknowledgement leaves this node before the log write behind it
//     is durable. So a member leads at most once in a term, even across crashes.
//   - [Node.Propose] returns an error only if the entry was definitely not proposed. On success the
//     entry is in a leader's log but may still be lost; its outcome arrives through the Applier, if
//     at all.
//   - [Node.ReadIndex] returns an index that covers every write acknowledged by any member before
//     the call. A majority, which may include this node, was still in the leader's term after the call
//     began. It uses neither responses to earlier requests nor clocks.
//   - The log is never truncated beyond the database's durable index.
//   - The first failure of the log, the Applier or Raft's own checks ends Run with a [*FatalError].
//     No response that depends on the failed write is sent.
//
// # Caller requirements
//
//   - Call Run once, and close the Log afterwards. Run returns nil only when its context is done.
//   - The [Applier] must call [Node.ApplyConfChange] from within Apply for exactly the membership
//     changes that it accepts.
//   - Before New, open the database and read its index, term and ConfState from one transaction. If
//     the database is behind the log's snapshot record, first replace it with the snapshot that
//     [IncomingSnapshot] names.
//   - The [Transport] must not block in Send or modify messages.
//   - After ReadIndex, wait until the local state has applied the index before reading.
//
// DESIGN.md describes the goroutines and the reasons for their ordering.
package raftnode
