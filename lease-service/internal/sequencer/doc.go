// Package sequencer orders the lease changes that arrive over a lossy feed, and merges table pages
// that were read at different sequences. It does no I/O.
//
// # Guarantees
//
//   - Accept returns each change exactly once, in order and without gaps, despite loss,
//     duplication, delay and reordering. It buffers a limited number of early changes.
//   - Behind reports whether changes are known to exist beyond those returned.
//   - A finished Build is the lease table as of exactly one sequence.
//
// # Requirements
//
// Methods are not safe for concurrent use. If Behind stays true for longer than the usual message
// latency, the caller reads the table, and keeps calling Accept while it does.
package sequencer
