package bus

import "fmt"

// The suffixes of the subjects whose messages have no keys, and do not affect the results of calls.
const watched, leaseEvents = "watched", "lease.events"

// ChangesSubject returns the subject on which nodes publish the changes of a cluster's keys.
func ChangesSubject(clusterID uint64) string { return clusterSubject(clusterID, "changes") }

// LeasesSubject returns the subject on which nodes publish the changes of a cluster's leases.
func LeasesSubject(clusterID uint64) string { return clusterSubject(clusterID, "leases") }

// WatchedSubject returns the subject on which watch-hubs signal, without a payload, that they have
// watches. While none does, nodes batch changes for some milliseconds before publishing them.
func WatchedSubject(clusterID uint64) string { return clusterSubject(clusterID, watched) }

// LeaseEventsSubject returns the subject on which lease-services publish lease events.
func LeaseEventsSubject(clusterID uint64) string { return clusterSubject(clusterID, leaseEvents) }

func clusterSubject(clusterID uint64, name string) string {
	return fmt.Sprintf("holdfast.%016x.%s", clusterID, name)
}
