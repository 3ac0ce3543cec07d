package restore

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// firstTerm is the term of the snapshot record that a restored log starts with.
const firstTerm = 1

// conversion converts the rows of the old cluster into rows for the new one.
type conversion struct {
	plan      Plan
	start     Origin // see Plan.start
	revision  int64  // of the snapshot, if the plan raises it
	auth      auth.Import
	inherited []store.Row // what the new cluster remembers about the old one
	imported  store.Imported
}

// importOf returns the store.Import that converts the snapshot's rows.
func (c *conversion) importOf() store.Import {
	var rows []store.Row
	for _, m := range c.plan.Members {
		key, value := member.Row(m)
		rows = append(rows, store.Row{Bucket: schema.Members, Key: key, Value: value})
	}
	for _, id := range c.start.Removed {
		key := member.RowKey(id)
		rows = append(rows, store.Row{Bucket: schema.MembersRemoved, Key: key, Value: []byte(member.RemovedValue)})
	}
	return store.Import{
		Row:   c.row,
		End:   func() []store.Row { return slices.Concat(rows, c.raised(), c.auth.Rows(), c.inherited) },
		Index: c.start.Index, Term: c.start.Term, ConfState: c.confState(),
		MapBytes: c.plan.MapBytes, Verbatim: c.plan.verbatim,
	}
}

// start returns the cluster and the snapshot record with which the new log starts.
//
// A new cluster's index is one more than that of a member bootstrapped without data. A member that
// was mistakenly not restored therefore lags and needs a database snapshot. With equal indexes, as
// in etcd, it would appear up to date.
func (p Plan) start() Origin {
	if p.origin != nil {
		return *p.origin
	}
	return Origin{ClusterID: member.ClusterID(p.Members), Index: uint64(len(p.Members)) + 1, Term: firstTerm}
}

func (c *conversion) confState() *raftpb.ConfState {
	conf := &raftpb.ConfState{}
	for _, m := range c.plan.Members {
		if m.Learner {
			conf.Learners = append(conf.Learners, m.ID)
		} else {
			conf.Voters = append(conf.Voters, m.ID)
		}
	}
	slices.Sort(conf.Voters)
	slices.Sort(conf.Learners)
	return conf
}

// row converts one row of the snapshot and reports whether to keep it.
func (c *conversion) row(bucket string, key, value []byte) (stored []byte, keep bool, err error) {
	switch bucket {
	case schema.Lease:
		l, err := lease.ParseRow(key, value)
		if err != nil {
			return nil, false, err
		}
		// Drop the remaining TTL and grant sequence number: both are meaningless in the new
		// cluster.
		_, stored = lease.Row(lease.Lease{ID: l.ID, TTLS: l.TTLS})
		return stored, true, nil
	case schema.Auth:
		return value, true, c.auth.Row(key, value)
	case schema.Members, schema.MembersRemoved, schema.Cluster:
		return nil, false, nil // the new cluster has its own members and version
	}
	return value, true, nil
}

// raised returns the rows that bump the revision: a keyless entry far above any revision that
// clients have seen, and a compaction at that revision. A client that saw revisions missing from
// the snapshot then gets a compaction error instead of waiting for revisions it has already seen.
func (c *conversion) raised() []store.Row {
	if c.plan.BumpRevision == 0 {
		return nil
	}
	rev := mvcc.Revision{Main: c.revision + c.plan.bump()}
	return []store.Row{
		{Bucket: schema.Key, Key: mvcc.AppendBucketKey(nil, rev, false), Value: []byte{}},
		store.ScheduledCompact(rev.Main),
	}
}
