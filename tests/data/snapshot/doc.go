// Package snapshot moves databases from etcd to Holdfast and back using the real programs, and
// compares every key, revision, lease, alarm and hash at each step. It also checks that "snapshot
// restore" rejects invalid input.
package snapshot
