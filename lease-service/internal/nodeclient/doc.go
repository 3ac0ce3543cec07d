// Package nodeclient keeps the lease-service's calls at the leader. Package routing ranks the nodes; this one
// remembers which have failed.
//
// Node never blocks, and returns the leader as soon as any node has reported one. After Blame it
// returns another node unless the leader itself confirms the report, so a caller that retries finds the
// leader even if every report is stale. A call under Ask is cancelled when a new leader is reported,
// so it does not wait for a hung node.
package nodeclient
