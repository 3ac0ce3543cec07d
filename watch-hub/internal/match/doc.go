// Package match finds the registrations that match a change.
//
// Registrations with the same range, filters and previous-value option form a Group. A change is
// matched once per group, however many registrations the group has. Single keys are looked up in a
// map, and ranges in an interval tree in O(log n + matches).
//
// Match yields each group with at least one matching event exactly once, with its revisions in
// order. Adding or removing a registration takes O(log n), plus one step per stream in its group.
// An Index is not safe for concurrent use. It never modifies the ID and revision slices that it
// yields, so they can be sent without copying.
package match
