package methods

import consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"

const (
	kv          = "etcdserverpb.KV"
	watch       = "etcdserverpb.Watch"
	lease       = "etcdserverpb.Lease"
	cluster     = "etcdserverpb.Cluster"
	maintenance = "etcdserverpb.Maintenance"
	auth        = "etcdserverpb.Auth"
)

var table = []Method{
	{Service: kv, Name: "Range", ID: consensusv1.Method_METHOD_RANGE, LongRunning: true},
	{Service: kv, Name: "RangeStream", ID: consensusv1.Method_METHOD_RANGE_STREAM, ServerStreams: true, LongRunning: true},
	{Service: kv, Name: "Put", ID: consensusv1.Method_METHOD_PUT, Writes: true, BarredByCorrupt: true},
	{Service: kv, Name: "DeleteRange", ID: consensusv1.Method_METHOD_DELETE_RANGE, Writes: true, BarredByCorrupt: true},
	{Service: kv, Name: "Txn", ID: consensusv1.Method_METHOD_TXN, MayWrite: true, BarredByCorrupt: true},
	{Service: kv, Name: "Compact", ID: consensusv1.Method_METHOD_COMPACT, Writes: true, BarredByCorrupt: true, LongRunning: true},

	{Service: watch, Name: "Watch", ClientStreams: true, ServerStreams: true},

	{Service: lease, Name: "LeaseGrant", ID: consensusv1.Method_METHOD_LEASE_GRANT, Writes: true, BarredByCorrupt: true},
	{Service: lease, Name: "LeaseRevoke", ID: consensusv1.Method_METHOD_LEASE_REVOKE, Writes: true, BarredByCorrupt: true},
	{Service: lease, Name: "LeaseKeepAlive", ClientStreams: true, ServerStreams: true},
	{Service: lease, Name: "LeaseTimeToLive", ID: consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE},
	{Service: lease, Name: "LeaseLeases", ID: consensusv1.Method_METHOD_LEASE_LEASES},

	{Service: cluster, Name: "MemberList", ID: consensusv1.Method_METHOD_MEMBER_LIST},
	{Service: cluster, Name: "MemberAdd", ID: consensusv1.Method_METHOD_MEMBER_ADD, Writes: true},
	{Service: cluster, Name: "MemberRemove", ID: consensusv1.Method_METHOD_MEMBER_REMOVE, Writes: true},
	{Service: cluster, Name: "MemberUpdate", ID: consensusv1.Method_METHOD_MEMBER_UPDATE, Writes: true},
	{Service: cluster, Name: "MemberPromote", ID: consensusv1.Method_METHOD_MEMBER_PROMOTE, Writes: true},

	{Service: maintenance, Name: "Status", ID: consensusv1.Method_METHOD_STATUS, ServedByLearner: true},
	{Service: maintenance, Name: "Alarm", ID: consensusv1.Method_METHOD_ALARM, MayWrite: true},
	{Service: maintenance, Name: "HashKV", ID: consensusv1.Method_METHOD_HASH_KV, ServedByLearner: true, LongRunning: true},
	{Service: maintenance, Name: "Hash", ID: consensusv1.Method_METHOD_HASH, LongRunning: true},
	{Service: maintenance, Name: "Defragment", ID: consensusv1.Method_METHOD_DEFRAGMENT, Writes: true, ServedByLearner: true, LongRunning: true},
	{Service: maintenance, Name: "Snapshot", ID: consensusv1.Method_METHOD_SNAPSHOT, ServerStreams: true, ServedByLearner: true, LongRunning: true},
	// MoveLeader is safe to retry: it does nothing if the target already leads.
	{Service: maintenance, Name: "MoveLeader", ID: consensusv1.Method_METHOD_MOVE_LEADER},
	{Service: maintenance, Name: "Downgrade", ID: consensusv1.Method_METHOD_DOWNGRADE, Writes: true},

	{Service: auth, Name: "AuthEnable", Writes: true},
	{Service: auth, Name: "AuthDisable", Writes: true},
	{Service: auth, Name: "AuthStatus"},
	{Service: auth, Name: "Authenticate"},
	{Service: auth, Name: "UserAdd", Writes: true},
	{Service: auth, Name: "UserGet"},
	{Service: auth, Name: "UserList"},
	{Service: auth, Name: "UserDelete", Writes: true},
	{Service: auth, Name: "UserChangePassword", Writes: true},
	{Service: auth, Name: "UserGrantRole", Writes: true},
	{Service: auth, Name: "UserRevokeRole", Writes: true},
	{Service: auth, Name: "RoleAdd", Writes: true},
	{Service: auth, Name: "RoleGet"},
	{Service: auth, Name: "RoleList"},
	{Service: auth, Name: "RoleDelete", Writes: true},
	{Service: auth, Name: "RoleGrantPermission", Writes: true},
	{Service: auth, Name: "RoleRevokePermission", Writes: true},

	{ID: consensusv1.Method_METHOD_FENCE},
	{ID: consensusv1.Method_METHOD_CHECK},
}
