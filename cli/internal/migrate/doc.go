// Package migrate implements the live migration of a running etcd into an empty Holdfast cluster:
// "holdfast migrate run", "status", "cutover" and "abort". It also implements "holdfast standby"; see DESIGN.md.
//
// The commands keep no state of their own. The target stores the progress of the copy and the latest claim,
// which is one command's exclusive right to send it numbered requests, or steps (see holdfast.migration.v1),
// and the source stores the fence, which is a CORRUPT alarm whose member ID names the import and the claim
// that raised it.
//
// # Why both sides are never writable
//
//  1. The target opens only by a step of its latest claim.
//  2. A cutover sends that step only after it has raised the fence of its own claim.
//  3. A fence is lifted only by its own cutover if that never sent the step, or by the holder of a later
//     claim. The later claim proves that the target was closed, and that the step can never be applied.
//
// A target on which a lease with keys has expired has revisions of its own, and refuses every claim.
// "abort" retires it instead: it raises a fence on the target, which no command lifts, and then checks that
// clients have written nothing before it lifts the source's.
//
// A command that dies or stalls can thus leave both sides read-only, but not both writable. Any later
// claim can end that: "abort" makes one at once, and "run" once the cutover's heartbeats have stopped.
// The exceptions are "abort --force" and the forced promotion of a standby.
package migrate
