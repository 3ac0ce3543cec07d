// Package catchup stops members of clusters in simulated time, writes more than the log retains, and restarts
// them. They must end up with the same data as the other members, and watches through them must
// deliver every event once and in order. It also kills the sender and the receiver of a snapshot
// during the transfer.
package catchup
