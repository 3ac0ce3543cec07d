// Package hub is the state machine of a watch-hub. It tracks the change feed and the position (revision
// reached) of every registration (client watch) on every proxy stream, and performs no I/O. The live position
// is the revision up to which the feed has been matched, and the window is the in-memory buffer of the most
// recent changes.
//
// A registration is in one of these states (see the place type):
//
//	unplaced   the hub has received no feed message yet
//	future     starts beyond the live position; joins when that is reached, without earlier changes
//	ready      its missing changes are in the window; waits for the window scan
//	late       like ready, but waits for the window scan after the current one
//	near, far  starts shortly or long before the window; waits in that queue for a history scan
//	awaiting   waits for a running history scan over its range to reach its position
//	again      its history scan hit a compaction; is retried at the next Tick
//	scanning   receives changes from a scan, step by step
//	held       its delivery from the window scan waits for previous values; then needs the next window scan
//	parked     paused by backpressure: its proxy is slow, or too much is held for its stream
//	live       is matched against every accepted interval
//
// A scan lets many registrations catch up together. The window scan reads the window for all
// ready registrations. A history scan reads many ranges from a node in one request. Neither
// scan is repeated for each registration. Both run in bounded steps so that live traffic continues
// in between. A registration switches from scanning to live atomically between two intervals, so no
// change is lost or duplicated. Steps are shorter when previous values are expected to be large. A
// delivery that grows far beyond its estimate is dropped and retried in shorter steps.
//
// # Caller's responsibilities
//
// A Core is not safe for concurrent use. After every call, the caller must execute the effects
// returned by Take, in order. After a call that may have created work, it must call Work until that
// returns false; other calls may be interleaved.
//
// The caller answers a StartHistory with calls to History, each after the Processed effect for the
// previous message, and then one call to HistoryEnded. It answers each key of a LookUp once through
// Values, a few megabytes at a time. Before continuing a LookUp it calls Wanted and skips the keys
// that are no longer needed. It retries both kinds of request until they succeed.
//
// Need reports a gap after the live position; the caller fetches it and passes it to Backfill. Other
// goroutines drain the queues, and the caller calls Relieved when a queue's Take reports that it
// has stopped lagging. The caller calls Tick about every 100 ms.
package hub
