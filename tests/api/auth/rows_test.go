package auth

import (
	"maps"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"

	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// The fixture of the matrix: the users' permissions cover matrixPrefix, and matrixLease has one key in it.
const (
	matrixPrefix = "/m/"
	matrixLease  = 7
	// matrixElection has a leader.
	matrixElection = matrixPrefix + "led"
	unknownID      = 12345
)

// requests are the requests of one method, by a label.
type requests map[string]proto.Message

// rows returns the requests of the matrix by method name. None changes the fixture, except for
// LeaseRevoke and AuthDisable. peerURL belongs to a member.
func rows(peerURL string) map[string]requests {
	all := keyRows()
	maps.Copy(all, lockRows())
	all["Import"] = requests{"empty": &migrationv1.ImportRequest{}}
	all["ImportStatus"] = requests{"": &migrationv1.ImportStatusRequest{}}
	all["Changes"] = requests{"": &changelogv1.ChangesRequest{}}
	all["ListChanges"] = requests{}
	for _, label := range []string{"key", "exact", "beyond", "from key", "no key"} {
		read := all["Range"][label].(*pb.RangeRequest)
		all["ListChanges"][label] = &historyv1.ListChangesRequest{Key: read.GetKey(), RangeEnd: read.GetRangeEnd()}
	}
	all["ResolveTime"] = requests{"": &historyv1.ResolveTimeRequest{Time: &historyv1.ResolveTimeRequest_AgoMs{}}}
	all["LeaseGrant"] = requests{"": &pb.LeaseGrantRequest{TTL: 600}}
	all["LeaseRevoke"] = requests{"": &pb.LeaseRevokeRequest{ID: matrixLease}, "unknown": &pb.LeaseRevokeRequest{ID: unknownID}}
	all["LeaseKeepAlive"] = requests{"": &pb.LeaseKeepAliveRequest{ID: matrixLease}, "unknown": &pb.LeaseKeepAliveRequest{ID: unknownID}}
	all["LeaseTimeToLive"] = requests{
		"":        &pb.LeaseTimeToLiveRequest{ID: matrixLease},
		"keys":    &pb.LeaseTimeToLiveRequest{ID: matrixLease, Keys: true},
		"unknown": &pb.LeaseTimeToLiveRequest{ID: unknownID, Keys: true},
	}
	all["LeaseLeases"] = requests{"": &pb.LeaseLeasesRequest{}}

	all["MemberList"] = requests{"": &pb.MemberListRequest{}, "linearizable": &pb.MemberListRequest{Linearizable: true}}
	all["MemberAdd"] = requests{"": &pb.MemberAddRequest{PeerURLs: []string{peerURL}, IsLearner: true}}
	all["MemberRemove"] = requests{"": &pb.MemberRemoveRequest{ID: unknownID}}
	all["MemberUpdate"] = requests{"": &pb.MemberUpdateRequest{ID: unknownID, PeerURLs: []string{peerURL}}}
	all["MemberPromote"] = requests{"": &pb.MemberPromoteRequest{ID: unknownID}}

	all["Status"] = requests{"": &pb.StatusRequest{}}
	all["Alarm"] = requests{
		"get":        &pb.AlarmRequest{},
		"activate":   &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE},
		"deactivate": &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: unknownID, Alarm: pb.AlarmType_NOSPACE},
	}
	all["HashKV"] = requests{"": &pb.HashKVRequest{}}
	all["Hash"] = requests{"": &pb.HashRequest{}}
	all["Defragment"] = requests{"": &pb.DefragmentRequest{}}
	all["Snapshot"] = requests{"": &pb.SnapshotRequest{}}
	all["MoveLeader"] = requests{"": &pb.MoveLeaderRequest{TargetID: unknownID}}
	all["Downgrade"] = requests{"": &pb.DowngradeRequest{Version: "no version"}}

	all["AuthEnable"] = requests{"": &pb.AuthEnableRequest{}}
	all["AuthDisable"] = requests{"": &pb.AuthDisableRequest{}}
	all["AuthStatus"] = requests{"": &pb.AuthStatusRequest{}}
	all["Authenticate"] = requests{
		"":               &pb.AuthenticateRequest{Name: "reader", Password: passwordOf("reader")},
		"wrong password": &pb.AuthenticateRequest{Name: "reader", Password: "wrong"},
		"unknown":        &pb.AuthenticateRequest{Name: "unknown", Password: "wrong"},
	}
	all["UserAdd"] = requests{"": &pb.AuthUserAddRequest{Name: "reader", Password: "other"}, "no name": &pb.AuthUserAddRequest{}}
	all["UserGet"] = requests{"": &pb.AuthUserGetRequest{Name: "reader"}, "unknown": &pb.AuthUserGetRequest{Name: "unknown"}}
	all["UserList"] = requests{"": &pb.AuthUserListRequest{}}
	all["UserDelete"] = requests{"unknown": &pb.AuthUserDeleteRequest{Name: "unknown"}, "root": &pb.AuthUserDeleteRequest{Name: "root"}}
	all["UserChangePassword"] = requests{"": &pb.AuthUserChangePasswordRequest{Name: "spare", Password: "other"}}
	all["UserGrantRole"] = requests{"": &pb.AuthUserGrantRoleRequest{User: "spare", Role: "root"}}
	all["UserRevokeRole"] = requests{
		"not held": &pb.AuthUserRevokeRoleRequest{Name: "reader", Role: "writer"},
		"root":     &pb.AuthUserRevokeRoleRequest{Name: "root", Role: "root"},
	}
	all["RoleAdd"] = requests{"": &pb.AuthRoleAddRequest{Name: "reader"}, "no name": &pb.AuthRoleAddRequest{}}
	all["RoleGet"] = requests{"": &pb.AuthRoleGetRequest{Role: "reader"}, "unknown": &pb.AuthRoleGetRequest{Role: "unknown"}}
	all["RoleList"] = requests{"": &pb.AuthRoleListRequest{}}
	all["RoleDelete"] = requests{"unknown": &pb.AuthRoleDeleteRequest{Role: "unknown"}, "root": &pb.AuthRoleDeleteRequest{Role: "root"}}
	all["RoleGrantPermission"] = requests{"": &pb.AuthRoleGrantPermissionRequest{Name: "reader", Perm: read(matrixPrefix)}}
	all["RoleRevokePermission"] = requests{"": &pb.AuthRoleRevokePermissionRequest{Role: "reader", Key: []byte("other")}}
	return all
}

func keyRows() map[string]requests {
	prefix, end, key, outside := []byte(matrixPrefix), endOf(matrixPrefix), []byte(matrixPrefix+"key"), []byte("/other")
	beyond, empty, emptyEnd := append(endOf(matrixPrefix), 0), []byte(matrixPrefix+"empty/"), endOf(matrixPrefix+"empty/")
	ranges := requests{
		"key":          &pb.RangeRequest{Key: key},
		"serializable": &pb.RangeRequest{Key: key, Serializable: true},
		"exact":        &pb.RangeRequest{Key: prefix, RangeEnd: end},
		"beyond":       &pb.RangeRequest{Key: prefix, RangeEnd: beyond},
		"from key":     &pb.RangeRequest{Key: key, RangeEnd: []byte{0}},
		"future":       &pb.RangeRequest{Key: key, Revision: 1 << 40},
		"no key":       &pb.RangeRequest{},
	}
	return map[string]requests{
		"Range": ranges, "RangeStream": ranges,
		"Put": {
			"key":           &pb.PutRequest{Key: key},
			"outside":       &pb.PutRequest{Key: outside},
			"prev_kv":       &pb.PutRequest{Key: key, PrevKv: true},
			"lease":         &pb.PutRequest{Key: key, Lease: matrixLease},
			"unknown lease": &pb.PutRequest{Key: key, Lease: unknownID},
			"no key":        &pb.PutRequest{},
		},
		"DeleteRange": {
			"range":   &pb.DeleteRangeRequest{Key: empty, RangeEnd: emptyEnd},
			"prev_kv": &pb.DeleteRangeRequest{Key: empty, PrevKv: true},
			"beyond":  &pb.DeleteRangeRequest{Key: []byte(matrixPrefix + "z"), RangeEnd: beyond},
		},
		"Txn": {
			"empty":          &pb.TxnRequest{},
			"compare":        &pb.TxnRequest{Compare: []*pb.Compare{{Key: key}}},
			"range":          onSuccess(rangeOp(&pb.RangeRequest{Key: key})),
			"put":            onSuccess(putOp(&pb.PutRequest{Key: key})),
			"prev_kv":        onSuccess(putOp(&pb.PutRequest{Key: key, PrevKv: true})),
			"unused branch":  onFailure(deleteOp(&pb.DeleteRangeRequest{Key: outside})),
			"nested":         onSuccess(txnOp(onSuccess(putOp(&pb.PutRequest{Key: key})))),
			"nested outside": onSuccess(txnOp(onFailure(rangeOp(&pb.RangeRequest{Key: outside})))),
		},
		"Compact": {"": &pb.CompactionRequest{Revision: 1 << 40}},
		"Watch": {
			"key":      createWatch(string(key), nil),
			"exact":    createWatch(matrixPrefix, end),
			"beyond":   createWatch(matrixPrefix, beyond),
			"from key": createWatch(string(key), []byte{0}),
			"reversed": createWatch(matrixPrefix+"b", []byte(matrixPrefix+"a")),
		},
	}
}

// No call waits, because all callers use the same lease.
func lockRows() map[string]requests {
	name, led, outside := []byte(matrixPrefix+"lock"), []byte(matrixElection), []byte("/other")
	former := &v3electionpb.LeaderKey{Name: led, Key: []byte(matrixElection + "/former"), Rev: 1, Lease: matrixLease}
	return map[string]requests{
		"Lock":     {"": &v3lockpb.LockRequest{Name: name, Lease: matrixLease}},
		"Unlock":   {"": &v3lockpb.UnlockRequest{Key: name}, "outside": &v3lockpb.UnlockRequest{Key: outside}},
		"Campaign": {"": &v3electionpb.CampaignRequest{Name: name, Lease: matrixLease}},
		"Proclaim": {"": &v3electionpb.ProclaimRequest{Leader: former}},
		"Resign":   {"": &v3electionpb.ResignRequest{Leader: former}},
		"Leader":   {"": &v3electionpb.LeaderRequest{Name: led}, "outside": &v3electionpb.LeaderRequest{Name: outside}},
		"Observe":  {"": &v3electionpb.LeaderRequest{Name: led}},
	}
}
