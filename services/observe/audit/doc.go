// Package audit writes the audit log: one JSON line for each change, administrative call and
// refusal. A line has keys and names, never values, passwords or tokens.
//
// A proxy logs the calls of its clients and of the console. A node logs the calls on its admin port
// and, while it is the leader, lease expiries. A standalone member does both.
//
// Logging never blocks or fails a call. Lines wait in a bounded queue; those that do not fit, or that
// the output rejects, are dropped and counted, and a later line reports the gap.
package audit
