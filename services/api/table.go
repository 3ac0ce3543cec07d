package api

import consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"

const (
	kv          = "etcdserverpb.KV"
	watch       = "etcdserverpb.Watch"
	lease       = "etcdserverpb.Lease"
	cluster     = "etcdserverpb.Cluster"
	maintenance = "etcdserverpb.Maintenance"
	auth        = "etcdserverpb.Auth"
	changelog   = "holdfast.changelog.v1.Changelog"
	history     = "holdfast.history.v1.History"
	lock        = "v3lockpb.Lock"
	election    = "v3electionpb.Election"
	migration   = "holdfast.migration.v1.Migration"
)

var table = []Method{
	{Service: kv, Name: "Range", ID: consensusv1.Method_METHOD_RANGE, LongRunning: true, Access: ByRequest},
	{Service: kv, Name: "RangeStream", ID: consensusv1.Method_METHOD_RANGE_STREAM, ServerStreams: true, LongRunning: true, Access: ByRequest},
	{Service: kv, Name: "Put", ID: consensusv1.Method_METHOD_PUT, Writes: true, BarredByCorrupt: true, Access: ByRequest},
	{Service: kv, Name: "DeleteRange", ID: consensusv1.Method_METHOD_DELETE_RANGE, Writes: true, BarredByCorrupt: true, Access: ByRequest},
	{Service: kv, Name: "Txn", ID: consensusv1.Method_METHOD_TXN, MayWrite: true, BarredByCorrupt: true, Access: ByRequest},
	{Service: kv, Name: "Compact", ID: consensusv1.Method_METHOD_COMPACT, Writes: true, BarredByCorrupt: true, LongRunning: true},

	{Service: watch, Name: "Watch", ClientStreams: true, ServerStreams: true, Access: ByRequest},

	{Service: lease, Name: "LeaseGrant", ID: consensusv1.Method_METHOD_LEASE_GRANT, Writes: true, BarredByCorrupt: true, Access: AnyUser},
	{Service: lease, Name: "LeaseRevoke", ID: consensusv1.Method_METHOD_LEASE_REVOKE, Writes: true, BarredByCorrupt: true, Access: ByRequest},
	{Service: lease, Name: "LeaseKeepAlive", ClientStreams: true, ServerStreams: true, Access: ByRequest},
	{Service: lease, Name: "LeaseTimeToLive", ID: consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE, Access: ByRequest},
	{Service: lease, Name: "LeaseLeases", ID: consensusv1.Method_METHOD_LEASE_LEASES, Access: ByRequest},

	{Service: cluster, Name: "MemberList", ID: consensusv1.Method_METHOD_MEMBER_LIST, Access: AnyUser},
	{Service: cluster, Name: "MemberAdd", ID: consensusv1.Method_METHOD_MEMBER_ADD, Writes: true},
	{Service: cluster, Name: "MemberRemove", ID: consensusv1.Method_METHOD_MEMBER_REMOVE, Writes: true},
	{Service: cluster, Name: "MemberUpdate", ID: consensusv1.Method_METHOD_MEMBER_UPDATE, Writes: true},
	{Service: cluster, Name: "MemberPromote", ID: consensusv1.Method_METHOD_MEMBER_PROMOTE, Writes: true},

	{Service: maintenance, Name: "Status", ID: consensusv1.Method_METHOD_STATUS, ServedByLearner: true, Access: AnyUser},
	{Service: maintenance, Name: "Alarm", ID: consensusv1.Method_METHOD_ALARM, MayWrite: true, Access: ByRequest},
	{Service: maintenance, Name: "HashKV", ID: consensusv1.Method_METHOD_HASH_KV, ServedByLearner: true, LongRunning: true},
	{Service: maintenance, Name: "Hash", ID: consensusv1.Method_METHOD_HASH, LongRunning: true},
	{Service: maintenance, Name: "Defragment", ID: consensusv1.Method_METHOD_DEFRAGMENT, Writes: true, ServedByLearner: true, LongRunning: true},
	{Service: maintenance, Name: "Snapshot", ID: consensusv1.Method_METHOD_SNAPSHOT, ServerStreams: true, ServedByLearner: true, LongRunning: true},
	// MoveLeader is safe to retry: it does nothing if the target already leads.
	{Service: maintenance, Name: "MoveLeader", ID: consensusv1.Method_METHOD_MOVE_LEADER},
	{Service: maintenance, Name: "Downgrade", ID: consensusv1.Method_METHOD_DOWNGRADE, Writes: true},

	{Service: auth, Name: "AuthEnable", ID: consensusv1.Method_METHOD_AUTH_ENABLE, Writes: true},
	{Service: auth, Name: "AuthDisable", ID: consensusv1.Method_METHOD_AUTH_DISABLE, Writes: true},
	{Service: auth, Name: "AuthStatus", ID: consensusv1.Method_METHOD_AUTH_STATUS, Polled: true, Access: Public},
	{Service: auth, Name: "Authenticate", ID: consensusv1.Method_METHOD_AUTHENTICATE, Access: Public},
	{Service: auth, Name: "UserAdd", ID: consensusv1.Method_METHOD_USER_ADD, Writes: true},
	{Service: auth, Name: "UserGet", ID: consensusv1.Method_METHOD_USER_GET, Access: ByRequest},
	{Service: auth, Name: "UserList", ID: consensusv1.Method_METHOD_USER_LIST},
	{Service: auth, Name: "UserDelete", ID: consensusv1.Method_METHOD_USER_DELETE, Writes: true},
	{Service: auth, Name: "UserChangePassword", ID: consensusv1.Method_METHOD_USER_CHANGE_PASSWORD, Writes: true},
	{Service: auth, Name: "UserGrantRole", ID: consensusv1.Method_METHOD_USER_GRANT_ROLE, Writes: true},
	{Service: auth, Name: "UserRevokeRole", ID: consensusv1.Method_METHOD_USER_REVOKE_ROLE, Writes: true},
	{Service: auth, Name: "RoleAdd", ID: consensusv1.Method_METHOD_ROLE_ADD, Writes: true},
	{Service: auth, Name: "RoleGet", ID: consensusv1.Method_METHOD_ROLE_GET, Access: ByRequest},
	{Service: auth, Name: "RoleList", ID: consensusv1.Method_METHOD_ROLE_LIST},
	{Service: auth, Name: "RoleDelete", ID: consensusv1.Method_METHOD_ROLE_DELETE, Writes: true},
	{Service: auth, Name: "RoleGrantPermission", ID: consensusv1.Method_METHOD_ROLE_GRANT_PERMISSION, Writes: true},
	{Service: auth, Name: "RoleRevokePermission", ID: consensusv1.Method_METHOD_ROLE_REVOKE_PERMISSION, Writes: true},

	{Service: changelog, Name: "Changes", ID: consensusv1.Method_METHOD_CHANGES, Polled: true},

	{Service: history, Name: "ListChanges", ID: consensusv1.Method_METHOD_LIST_CHANGES, LongRunning: true, Access: ByRequest},
	{Service: history, Name: "ResolveTime", ID: consensusv1.Method_METHOD_RESOLVE_TIME, Access: AnyUser},

	// The proxy serves these with KV, Watch and Lease calls, which carry the caller's identity.
	{Service: lock, Name: "Lock", Writes: true, LongRunning: true, Access: ByRequest},
	{Service: lock, Name: "Unlock", Writes: true, Access: ByRequest},
	{Service: election, Name: "Campaign", Writes: true, LongRunning: true, Access: ByRequest},
	{Service: election, Name: "Proclaim", Writes: true, Access: ByRequest},
	{Service: election, Name: "Leader", Access: ByRequest},
	{Service: election, Name: "Observe", ServerStreams: true, LongRunning: true, Access: ByRequest},
	{Service: election, Name: "Resign", Writes: true, Access: ByRequest},

	{Service: migration, Name: "Import", ID: consensusv1.Method_METHOD_IMPORT, Writes: true},
	{Service: migration, Name: "ImportStatus", ID: consensusv1.Method_METHOD_IMPORT_STATUS, Polled: true},

	{ID: consensusv1.Method_METHOD_READ_BARRIER},
	{ID: consensusv1.Method_METHOD_CHECK, Access: Public},
	{ID: consensusv1.Method_METHOD_AUTHORIZE, Access: ByRequest, ServedByLearner: true},
	{ID: consensusv1.Method_METHOD_EXTEND_TOKENS},
	{ID: consensusv1.Method_METHOD_BLOCK_AND_REVOKE, Access: AnyUser}, // the revoke that follows has its own check
	{ID: consensusv1.Method_METHOD_ROOT},
}
