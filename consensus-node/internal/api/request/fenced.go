package request

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// checkFencedRead refuses a client's read that promises the latest keys if the cluster is fenced, because another
// cluster may have changed them. It also refuses a search for the holders of a lock that a standby cannot answer yet.
func checkFencedRead(state *apply.View, call *consensusv1.Call, k keyRead) error {
	if state.Alarms.Fenced() && !call.GetCredentials().GetInternal() && k.promisesLatest() {
		return api.ErrFenced
	}
	if migration.Active(state.Import) && searchesForHolders(k.one, state.KV.Revision()) {
		return errBehindLock
	}
	return nil
}

// errBehindLock is Unavailable, so the proxy retries until the standby has caught up, and the client then tries its
// next endpoint.
var errBehindLock = status.Error(codes.Unavailable, "holdfast: the standby has not reached the revision of the lock")

// searchesForHolders recognizes the read with which a lock or an election looks for the last key that was created
// before its own, if that revision is above head. The key was then written to another cluster, and an answer could
// omit the holder. A limit that no cluster reaches only means that there is none.
func searchesForHolders(r *pb.RangeRequest, head int64) bool {
	const unlimited = math.MaxInt64 / 2
	lastCreated := r.GetLimit() == 1 && r.GetSortTarget() == pb.RangeRequest_CREATE &&
		r.GetSortOrder() == pb.RangeRequest_DESCEND
	latest := !r.GetSerializable() && r.GetRevision() <= 0
	return lastCreated && latest && r.GetMaxCreateRevision() > head && r.GetMaxCreateRevision() < unlimited
}

// promisesLatest reports whether the read is linearizable, and looks at keys without naming a revision.
func (k keyRead) promisesLatest() bool {
	// etcd takes a transaction that only compares for serializable, but its client has not asked for that.
	hasRanges := len(k.txn.GetSuccess())+len(k.txn.GetFailure()) > 0
	if k.one.GetSerializable() || hasRanges && mvcc.IsTxnSerializable(k.txn) {
		return false
	}
	latest := len(k.txn.GetCompare()) > 0
	k.eachRange(func(r *pb.RangeRequest) { latest = latest || r.GetRevision() <= 0 && !asksForRevision(r) })
	return latest
}

// asksForRevision recognizes the request with which backups, migrations and standbys of all releases read a cluster's
// revision. They need that of a fenced cluster too.
func asksForRevision(r *pb.RangeRequest) bool {
	return r.GetCountOnly() && string(r.GetKey()) == "\x00" && len(r.GetRangeEnd()) == 0
}

// checkRenewals returns the error for a keepalive if another cluster decides when the leases end.
func checkRenewals(state *apply.View) error {
	switch {
	case migration.Active(state.Import):
		return migration.WriteError(state.Import)
	case state.Alarms.Fenced():
		return api.ErrFenced
	}
	return nil
}
