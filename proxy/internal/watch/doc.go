// Package watch is the state machine of one client's Watch stream; it performs no I/O. A Core takes
// client requests, barriers and hub deliveries as input, and produces responses for the
// client (Next) and effects for the hubs (Take).
//
// For each watch, events are sent in order, exactly once and without gaps, in complete revisions
// unless the client asked for fragments. The header of a response with events has the revision of
// its last event, because programs resume after it. No other header is below that of the created
// response, and no event at or below the revision of a progress notification follows it.
//
// Limits bounds the memory: if the client does not read, a watch is unregistered from its hub until
// the client has read enough. The same happens while the Memory that all streams share is used up.
//
// The caller must execute the effects in order before passing further input to the Core, report
// each hub stream's intervals in arrival order, and call Next only when it can send a response.
//
// # Barriers
//
// A new watch starts at a Barrier: a revision R that covers all that the connection has seen and the proxy has
// acknowledged. The created response carries R, and start revision 0 means R+1. Several create requests can share a
// barrier. Requests that follow a create request wait with it, so responses keep the order of the requests.
//
// A barrier needs a quorum only in these cases:
//
//   - The rights in force refuse a create request. The permission may be new, so the request waits (NeedsQuorum).
//   - A new watch got R without a quorum. It is created at once, but gets no events until its permission and its
//     start revision have been checked (Checked).
//   - A watch with prev_kv reaches a revision that lacks a previous value. It waits for the same kind of check, and
//     then ends with the barrier's compact revision. Only the first revision of a watch that starts at the compact
//     revision is sent without previous values.
//
// # Progress
//
// A progress request stays pending (Asked) while the caller determines the target revision and
// waits briefly for the watches to get there (Reached). Progress then answers it.
//
// A notification at revision R with watch ID -1 advances every watch of a clientv3 stream to R+1,
// so R is the lowest revision that any watch has reached. It is sent only if every watch is live (has caught
// up with its hub) and has been sent everything up to R, none starts above R+1, and none has been sent a
// header above R. Otherwise each live watch gets its own notification; if there is none, the request is
// deferred. Notifications go through the same response queue as events.
package watch
