// Package autodefrag implements --auto-defrag: [Loop] defragments a member's database when enough of
// the file is free.
//
// # One member at a time
//
// Each member decides for itself, so a change of leader does not matter. It sets its claim, an in-memory flag
// that says it is about to defragment. It then asks every other member for its state, and starts only if none
// of them has a claim. It keeps the claim until the defragmentation has ended. Of two members that try at
// once, the one that set its claim second sees the first claim. A claim needs no timeout, because it ends
// with the process, as the defragmentation does.
//
// A voter that does not answer may hold a claim, so no member starts while one is down or cut off. A
// learner that does not answer is ignored, because no quorum depends on it.
//
// # Order
//
// Members that want to defragment go in a fixed order, so that they do not keep yielding to each
// other: those that are low on disk space, then the followers, then the leader. A healthy member also
// waits until every voter is healthy and has caught up, because the quorum would otherwise depend on its
// busy disk. A member that is low on space does not wait for that: if all are low, only
// defragmentation helps.
package autodefrag
