// Package sim is a deterministic simulation of the consensus nodes. It runs several nodes on one
// thread from one seed, with a fake network, fake disks and a fake clock. It contains only test
// code.
//
//	go test ./consensus-node/internal/sim -seed 7 -seeds 1            replay a seed (or HOLDFAST_SEED=7)
//	go test ./consensus-node/internal/sim -seeds 5000                 run many seeds
//	go test ./consensus-node/internal/sim -duration 10m -timeout 0    run seeds for ten minutes
//	go test ./consensus-node/internal/sim -seed 7 -seeds 1 -events F  write the full trace to file F
//
// Without flags it runs 2000 seeds. The same seed produces exactly the same run, which a digest of all
// events verifies. A failure prints its seed and the end of its trace.
//
// # What runs
//
// The simulation runs the production code for raft.RawNode driven by [raftnode.Stepper], the log
// (package wal, on faultfs), packages node, apply, mvcc, lease and member, proposal batching and the
// resolution of lost proposals, read index rounds, and the startup sequence.
//
// It replaces the network, the disk under the log, the clock and crypto/rand.Reader. Raft's election
// timeouts and raftnode's read IDs come from that seeded reader, so PreVote, CheckQuorum and the
// timeouts run unmodified. Most seeds use an in-memory database that follows the real store's rules.
// The others use the real store on real files, with commits and crashes controlled by the
// simulation.
//
// # What does not run
//
// The simulation does not cover the goroutines of raftnode.Run, with their waiting and the pause
// before a snapshot is resent (tested in raftnode); the encoding of messages, streams and snapshots
// (tested in transport); package api; the outbox's readers; the operating system under the database
// file; or wall-clock time.
//
// A step is atomic except for its disk operations. A crash can occur between steps, in the middle of
// any mutating call to the log's file system, or at a crash point within a step: before and after
// each log call, Apply, snapshot install and commit, and after a snapshot is received. A database
// commit is atomic, as in bbolt, and one in progress survives a crash at random. Readers of the
// in-memory database last for one step.
//
// # Time
//
// The unit of time is a moment: one step of any component, or the wait for the next due event. A
// member's clock ticks every 60 moments unless a fault skews it. The next step is chosen at random,
// so any node may be slow relative to any other.
//
// # Faults
//
// Each run enables a random subset of the faults with random weights ([Faults]), because too many
// at once mask each other. Faults are injected one at a time, and each lasts until it ends by itself
// or at random:
//
//   - drop, duplicate, delay, reorder: affect one message. Without reorder, each link preserves
//     order. The sender may be notified of a lost message.
//   - partition, one-way partition, heal: affect the links between a random group and the others.
//   - pause: a process takes no steps while its messages queue up.
//   - skew: a process's ticks become shorter or longer.
//   - illness: a machine has slow syncs, a starved CPU or a lossy network. degraded_test.go mixes this
//     with the other faults, and checks on a finer clock when leadership moves and when it stays.
//   - hang: a disk finishes no log write and no database commit for a while. liveness_test.go
//     combines failing disks with cut links, and checks that a working majority serves.
//     onlyhelp_test.go adds members that are down or low on space, and compares each run with one
//     in which no leader hands over.
//   - aim: a disk hangs or a process ends at a step of an election, a transfer, a snapshot or a
//     change of members. Further such faults are then likely for a moment.
//   - kill (of any node, or of a non-leader): the process exits and its writes survive, synced or
//     not.
//   - power cut: each write since the last sync is kept, lost or torn. Like kill, it happens
//     immediately or at one of the next crash points. The variant "cut" strikes in the middle of a
//     file system call of the log, and "all" strikes every machine at once.
//     Both also aim at the steps that follow the arrival of a snapshot.
//   - failed sync, failed write (with all, some or none of the data written), full disk: the process
//     must exit by itself. The disk is repaired later.
//   - failed database commit: the process exits and uncommitted data is lost.
//   - flip: one bit of a killed, confirmed log is inverted. Open must report damage or return the
//     original content. The bit is then restored.
//   - leadership transfer, graceful stop, and membership changes: add a voter or a learner on a new
//     machine, promote, remove. A leader is never asked to remove itself. If its log is ahead of the
//     only remaining voter, and that voter has not learned that the removal is committed, neither
//     can be elected again (seed 770483). This is a limitation of Raft: transfer leadership first.
//   - limits so small that the log is truncated, snapshots are sent, segments rotate and work queues
//     fill up constantly.
//
// At the end all faults stop and the cluster must recover.
//
// # What is checked
//
// The checker records each entry when it is first applied by any member, and runs its own state
// machine (package apply on an in-memory database). It checks every member against both:
//
//   - An acknowledged write is in the log exactly once, with the outcome, response and revision that
//     its client received. It follows everything that any member had applied before it
//     began. Together with the read checks, this makes the history linearizable.
//   - A write that was reported as not proposed never appears. If it is retried, only the retry
//     appears.
//   - A linearizable read sees at least everything that any member had applied before it began,
//     and every read sees exactly the state at its revision.
//   - A write's outcome is returned only once the write is visible to the node's readers.
//   - No read ID is reused across restarts of a process.
//   - All members apply the same entries, store identical bytes for each, have equal HashKV at equal
//     revision and compact revision, and end with the same rows.
//   - No entry is applied twice or skipped, including across crashes and snapshots.
//   - Raft's five safety properties hold; see safety_test.go. A term has at most one leader process,
//     and entries with equal index and term are equal on all disks.
//   - A member asks for a vote, votes, acknowledges and applies only after the sync. A durable term,
//     vote and commit index survive any crash.
//   - A process exits or refuses to start only because of an injected fault.
//   - After the faults stop, all members catch up and every client completes a write within 40
//     election timeouts.
//
// The simulation checks that entries produce the same results on every member, not that the results
// are correct. Packages mvcc, lease, member and apply have their own models for that.
//
// # Automatic membership
//
// TestAutoMembership runs the same members on hosts that start empty and decide with package automember. It
// takes the same flags. It does not cover the files and calls around those decisions (tested in
// tests/faults/automember).
//
// # Testing the checker
//
// TestMutations breaks one rule at a time and requires the simulation to detect each within a
// limited number of seeds. Some mutations must be detected by one particular check.
package sim
