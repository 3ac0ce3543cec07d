package routing

import (
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Outcome is how one attempt at a call ended.
type Outcome uint8

// The outcomes.
const (
	// Answered means that the node returned a result, or an error caused by the request.
	Answered Outcome = iota
	// NotProposed means that the node refused the call and guarantees that it had no effect.
	NotProposed
	// NotSent means that the call never left this process, or that there was no endpoint for it.
	NotSent
	// Lost means that the stream broke after the call was sent.
	Lost
	// Full means that too many calls are in flight.
	Full
)

// Minimum and maximum backoff between attempts. A topology change ends the wait early.
const (
	BackoffShortest = 5 * time.Millisecond
	BackoffLongest  = 200 * time.Millisecond
)

// fullWait is the retry interval while too many calls are in flight. Capacity returns as soon as
// some calls complete. The interval is constant, so that new calls have no advantage over those
// that have waited longest.
const fullWait = 100 * time.Millisecond

// Step is the action to take after an attempt.
type Step struct {
	// Again requests a retry once After has elapsed or the topology changes.
	Again bool
	After time.Duration
	// Err, if not nil, ends the call. If Err is nil and Again is false, the response goes to the
	// client.
	Err error
}

// Refused reports whether a response is a refusal by this node rather than an error caused by the
// request. Only refusals are retried on another node, and a write only if the node reports that it
// was not proposed. Member calls are never retried elsewhere, because no other member can answer
// them. requireLeader means that "no leader" ends the call.
func Refused(class Class, notProposed bool, code codes.Code, message string, requireLeader bool) bool {
	if class == Member || !notProposed && (class == Write || code == codes.OK) {
		return false
	}
	switch code {
	case codes.OK:
		return true
	case codes.Unavailable:
		return !requireLeader || message != rpctypes.ErrorDesc(rpctypes.ErrGRPCNoLeader)
	case codes.FailedPrecondition:
		return message == rpctypes.ErrorDesc(rpctypes.ErrGRPCNotLeader)
	default:
		return false
	}
}

// Next returns the step to take after the given attempt, counted from 1. hinted means that the
// refusing node named another leader.
func Next(class Class, outcome Outcome, attempt int, hinted bool) Step {
	switch outcome {
	case Answered:
		return Step{}
	case Full:
		return Step{Again: true, After: fullWait}
	case Lost:
		if class == Write {
			return Step{Err: rpctypes.ErrGRPCTimeoutDueToLeaderFail}
		}
	case NotProposed:
		if hinted && attempt == 1 {
			return Step{Again: true}
		}
	case NotSent:
	}
	return Step{Again: true, After: clock.Backoff{First: BackoffShortest, Max: BackoffLongest}.Delay(attempt - 1)}
}

// Expired returns the error for a call that timed out in the proxy. leaderLost means that the
// leader it was meant for was lost in the meantime.
func Expired(leaderLost bool) error {
	if leaderLost {
		return rpctypes.ErrGRPCTimeoutDueToLeaderFail
	}
	return rpctypes.ErrGRPCTimeout
}
