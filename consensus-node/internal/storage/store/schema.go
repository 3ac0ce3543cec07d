package store

import (
	"encoding/json"
	"fmt"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// OwnPrefix is the name prefix of Holdfast's own buckets.
const OwnPrefix = "holdfast_"

func isAuthEnabled(value []byte) bool { return len(value) == 1 && value[0] == 1 }

// storageVersion is the etcd schema version of the file.
const storageVersion = "3.7.0"

// Keys of the meta bucket.
const (
	keyTerm           = "term"
	keyConfState      = "confState"
	keyStorageVersion = "storageVersion"
)

// etcdBuckets returns the buckets that etcd expects. They are created with the file.
func etcdBuckets() []string {
	return []string{
		schema.Key, schema.Meta, schema.Lease, schema.Alarm, schema.Cluster, schema.Members,
		schema.MembersRemoved, schema.Auth, schema.AuthUsers, schema.AuthRoles,
	}
}

// writable reports whether Batch.Rows may modify a key.
func writable(bucket string, key []byte) bool {
	switch bucket {
	case schema.Meta:
		k := string(key)
		return k != schema.MetaConsistentIndex && k != keyTerm && k != keyConfState
	case schema.Lease, schema.Alarm, schema.Cluster, schema.Members, schema.MembersRemoved,
		schema.Auth, schema.AuthUsers, schema.AuthRoles:
		return true
	case schema.OwnMeta:
		return string(key) == schema.OwnMetaFormat || strings.HasPrefix(string(key), dbformat.RunningHashPrefix)
	default:
		return strings.HasPrefix(bucket, OwnPrefix) && !isCompressionBucket(bucket)
	}
}

// ScheduledCompact returns the row that records a scheduled compaction at rev. It must be in the
// batch of the entry that schedules it, so that it survives a restart.
func ScheduledCompact(rev int64) Row {
	return Row{
		Bucket: schema.Meta, Key: []byte(schema.MetaScheduledCompact),
		Value: mvcc.AppendBucketKey(nil, mvcc.Revision{Main: rev}, false),
	}
}

// confStateRow encodes cs as etcd does, with encoding/json. protojson would encode the numbers
// as strings.
func confStateRow(cs *raftpb.ConfState) Row {
	value, _ := json.Marshal(cs) // cannot fail: it has only numbers and a boolean
	return Row{Bucket: schema.Meta, Key: []byte(keyConfState), Value: value}
}

func parseConfState(value []byte) (*raftpb.ConfState, error) {
	if value == nil {
		return nil, nil // not every database has one
	}
	cs := &raftpb.ConfState{}
	if err := json.Unmarshal(value, cs); err != nil {
		return nil, fmt.Errorf("stored ConfState: %w", err)
	}
	return cs, nil
}
