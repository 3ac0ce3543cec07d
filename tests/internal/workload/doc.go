// Package workload provides cluster clients that record the responses they receive: key-value
// clients, lease clients, watchers and a compactor. It is unaware of faults, and leaves checking
// the record to package history.
//
// Every operation is in the record once it has returned. It counts as not done only if its error
// shows that it was rejected. No value is put twice, and keys attached to a lease are changed only
// by that lease's client.
//
// The cluster must be new and have no other writers.
package workload
