// Package revtime maps revisions to the times at which they were written, and back.
//
// # Recording
//
// The leader puts a Stamp, a reading of its wall clock, into each entry that it proposes. Every member derives its
// Map from those stamps, so one that replays its log or catches up gets the same times, and an idle cluster writes
// nothing. The Map has one span for each second with writes. It is stored with the entry's changes and travels in
// Raft snapshots, but it is not replicated state: no hash covers it, and a restore drops it.
//
// A revision without a span has no recorded time. It was proposed or applied by an earlier release, was restored or
// imported, or its span was dropped. The spans before and after it bound its time.
//
// # Clocks that jump
//
// The cluster's clock jumps when the leader's clock is set, or when a new leader's clock differs from its
// predecessor's. Nothing says whether it was wrong before or after the jump. So a stamp also carries the sum of all
// jumps, which a Clock measures against the member's uptime. If that sum has changed by d since a span was recorded,
// the span's time is uncertain: it lies between the recorded time t and t+d. A jump back makes it certain again.
//
// A member cannot see a jump forward unless it has seen a fresh stamp since its start, because the jump looks like
// an idle period.
//
// It is a pure core. Map and Clock are not safe for concurrent use, and a View is immutable.
package revtime
