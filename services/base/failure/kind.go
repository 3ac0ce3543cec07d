package failure

// Kind classifies an error in as much detail as callers need to act on it.
type Kind uint8

// Error kinds. A kind that maps to an etcd error is named after that error.
const (
	// Internal is a bug, or an unexpected error that has no other kind.
	Internal Kind = iota
	// InvalidArgument is a request that can never succeed. Its Text is sent to the client.
	InvalidArgument
	// NotFound is a request for something that does not exist. Its Text is sent to the client.
	NotFound
	// Unimplemented is an unsupported call or option. Its Text is sent to the client.
	Unimplemented
	// Unavailable is an unreachable component; a retry may succeed. Its Text is sent to the client.
	Unavailable
	// ResourceExhausted is a request that exceeds a limit of this process (per connection, stream
	// or queue). Its Text is sent to the client.
	ResourceExhausted
	// Canceled is a request that the caller canceled.
	Canceled
	// DeadlineExceeded is a request whose deadline passed.
	DeadlineExceeded
	// EmptyKey is a request without a key.
	EmptyKey
	// KeyNotFound is a put that keeps the value or lease of a key that does not exist.
	KeyNotFound
	// ValueProvided is a put that sets both a value and ignore_value.
	ValueProvided
	// LeaseProvided is a put that sets both a lease and ignore_lease.
	LeaseProvided
	// TooManyOps is a transaction with more operations than allowed.
	TooManyOps
	// DuplicateKey is a transaction that puts one key twice.
	DuplicateKey
	// InvalidSortOption is a range with an unknown sort order or target.
	InvalidSortOption
	// RequestTooLarge is a request over the size limit.
	RequestTooLarge
	// Compacted is a revision that compaction has removed.
	Compacted
	// FutureRevision is a revision that does not exist yet.
	FutureRevision
	// NoSpace is a database over its quota.
	NoSpace
	// LeaseNotFound is a lease that does not exist or has expired.
	LeaseNotFound
	// LeaseExists is a grant of a lease ID that is already in use.
	LeaseExists
	// LeaseTTLTooLarge is a TTL over the limit.
	LeaseTTLTooLarge
	// WatchCanceled is a watch that its client canceled.
	WatchCanceled
	// MemberExists is a new member whose ID is already in use.
	MemberExists
	// PeerURLExists is a peer URL that another member already uses.
	PeerURLExists
	// MemberBadURLs is a member with invalid URLs.
	MemberBadURLs
	// MemberNotFound is a member ID that is not in the cluster.
	MemberNotFound
	// MemberNotLearner is a promotion of a member that is already a voter.
	MemberNotLearner
	// MemberNotEnoughStarted is a membership change that would lose quorum.
	MemberNotEnoughStarted
	// LearnerNotReady is a promotion of a learner that has not caught up.
	LearnerNotReady
	// TooManyLearners is a learner over the limit.
	TooManyLearners
	// NotSupportedForLearner is a call that a learner does not serve.
	NotSupportedForLearner
	// BadLeaderTransferee is a leadership transfer to a member that cannot become leader.
	BadLeaderTransferee
	// ClusterIDMismatch is a node, client or data directory of another cluster.
	ClusterIDMismatch
	// TooManyRequests is backpressure: apply or the log is behind. The request was not proposed.
	TooManyRequests
	// NoLeader is a cluster without a leader.
	NoLeader
	// NotLeader is a call for the leader that reached another node. The request was not proposed.
	NotLeader
	// LeaderChanged is a request interrupted by a leader change.
	LeaderChanged
	// Stopped is a server that is shutting down.
	Stopped
	// Timeout is a request that timed out waiting for consensus. It may or may not have taken
	// effect.
	Timeout
	// TimeoutLeaderFailed is a Timeout during which the leader was lost.
	TimeoutLeaderFailed
	// TimeoutConnectionLost is a Timeout during which the leader was not connected to a quorum.
	TimeoutConnectionLost
	// TimeoutAppliedIndex is a read that waited too long for this node to catch up.
	TimeoutAppliedIndex
	// RequestCanceled is a request that the client canceled while it waited for consensus.
	RequestCanceled
	// Unhealthy is a cluster that cannot safely change its membership now.
	Unhealthy
	// NotCapable is a feature that the cluster's version does not allow.
	NotCapable
	// Corrupt is a node whose data disagrees with the cluster's.
	Corrupt
	// AuthNotEnabled is an attempt to authenticate while authentication is disabled.
	AuthNotEnabled
	// PermissionDenied is a call that the user may not make.
	PermissionDenied
	// InvalidAuthToken is a token that is unknown or has expired.
	InvalidAuthToken
	// AuthOldRevision is a request authorized at an auth revision that was outdated when the
	// request was applied.
	AuthOldRevision
	// Config is invalid input or configuration at startup, such as a flag, a URL or another
	// member's data directory. Its Text is one line that states the problem and the fix. The
	// process exits with code 1. It is never sent to clients.
	Config
	// Storage is a failed write or fsync, or corruption on disk. The process must exit (code 2),
	// because the state of the disk is unknown.
	Storage
	// Removed means that this member was removed from the cluster. The process exits with code 3.
	Removed

	kinds // the number of kinds
)
