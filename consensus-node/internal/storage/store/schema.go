package store

import (
	"encoding/json"
	"fmt"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/schema"
)

// Names of etcd's buckets. BucketKey is written only through Batch.Writes and Batch.Drop, and the
// others through Batch.Rows.
const (
	BucketKey            = schema.Key
	BucketMeta           = schema.Meta
	BucketLease          = schema.Lease
	BucketAlarm          = schema.Alarm
	BucketCluster        = schema.Cluster
	BucketMembers        = schema.Members
	BucketMembersRemoved = schema.MembersRemoved
	BucketAuth           = schema.Auth
	BucketAuthUsers      = schema.AuthUsers
	BucketAuthRoles      = schema.AuthRoles
)

// Buckets of compression; see revisionWriter. The keys are those of BucketKey.
const (
	// bucketBases holds the compacted rows that are still the base of a compressed row.
	bucketBases = schema.OwnBases
	// bucketBaseUses holds the number of rows that need each base.
	bucketBaseUses = schema.OwnBaseUses
)

// OwnPrefix is the name prefix of Holdfast's own buckets.
const OwnPrefix = "holdfast_"

// markerBucket identifies a Holdfast database. Its markerFormat row holds the feature level.
const (
	markerBucket = feature.Bucket
	markerFormat = feature.Key
)

// keyAuthEnabled is etcd's row, in BucketAuth, that is 1 while authentication is on.
const keyAuthEnabled = schema.AuthEnabled

func isAuthEnabled(value []byte) bool { return len(value) == 1 && value[0] == 1 }

// storageVersion is the etcd schema version of the file.
const storageVersion = "3.7.0"

// Keys of the meta bucket.
const (
	keyConsistentIndex  = schema.MetaConsistentIndex
	keyTerm             = "term"
	keyConfState        = "confState"
	keyStorageVersion   = "storageVersion"
	keyScheduledCompact = schema.MetaScheduledCompact
	keyFinishedCompact  = schema.MetaFinishedCompact
)

// etcdBuckets returns the buckets that etcd expects. They are created with the file.
func etcdBuckets() []string {
	return []string{
		BucketKey, BucketMeta, BucketLease, BucketAlarm, BucketCluster, BucketMembers,
		BucketMembersRemoved, BucketAuth, BucketAuthUsers, BucketAuthRoles,
	}
}

// writable reports whether Batch.Rows may modify a key.
func writable(bucket string, key []byte) bool {
	switch bucket {
	case BucketMeta:
		k := string(key)
		return k != keyConsistentIndex && k != keyTerm && k != keyConfState
	case BucketLease, BucketAlarm, BucketCluster, BucketMembers, BucketMembersRemoved,
		BucketAuth, BucketAuthUsers, BucketAuthRoles:
		return true
	case markerBucket:
		return string(key) == markerFormat || strings.HasPrefix(string(key), dbformat.RunningHashPrefix)
	default:
		return strings.HasPrefix(bucket, OwnPrefix) && !isCompressionBucket(bucket)
	}
}

// ScheduledCompact returns the row that records a scheduled compaction at rev. It must be in the
// batch of the entry that schedules it, so that it survives a restart.
func ScheduledCompact(rev int64) Row {
	return Row{Bucket: BucketMeta, Key: []byte(keyScheduledCompact), Value: mvcc.AppendBucketKey(nil, mvcc.Revision{Main: rev}, false)}
}

// confStateRow encodes cs as etcd does, with encoding/json. protojson would encode the numbers
// as strings.
func confStateRow(cs *raftpb.ConfState) Row {
	value, _ := json.Marshal(cs) // cannot fail: it has only numbers and a boolean
	return Row{Bucket: BucketMeta, Key: []byte(keyConfState), Value: value}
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
