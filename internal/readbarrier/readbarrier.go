// Package readbarrier names the parts of a read barrier: a read without keys that returns the current revision.
//
// The released contract calls that read a fence. Everywhere else, a fence is the alarm that stops an old primary
// (package fenceid), so code uses the names below.
package readbarrier

import consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"

// Method is the method of a read barrier.
const Method = consensusv1.Method_METHOD_FENCE

// PrimaryCheck is the Call.checked of a read barrier that must fail if another cluster decides when leases end.
// Nothing is revoked.
const PrimaryCheck = consensusv1.Method_METHOD_LEASE_REVOKE

// Response is the response to a read barrier.
type Response = consensusv1.FenceResponse
