package lease

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/internal/ancestry"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/api/protofield"
	"github.com/holdfastdb/holdfast/services/schema"
)

// The buckets and keys that store the lease table.
const (
	// Bucket is etcd's lease bucket, with one row per lease; see Row.
	Bucket = schema.Lease
	// ClusterBucket is specific to Holdfast. It holds the lease sequence and the lease-service
	// membership.
	ClusterBucket = schema.OwnLease
	// SequenceKey and ViewKey are the rows of ClusterBucket.
	SequenceKey = "sequence"
	ViewKey     = ancestry.ViewKey
)

// ErrRow is returned, wrapped, for a row that cannot be parsed. The database is corrupt.
var ErrRow = errors.New("lease: malformed row")

// Field numbers of etcd's leasepb.Lease.
const (
	fieldID        protowire.Number = schema.LeaseID
	fieldTTL       protowire.Number = schema.LeaseTTL
	fieldRemaining protowire.Number = 3
	// These are Holdfast extensions, numbered well above any field that etcd may add. etcd skips
	// unknown fields.
	fieldGranted    protowire.Number = 100
	fieldCheckpoint protowire.Number = 101
)

// RowKey returns a lease's key in Bucket: its ID, big-endian.
func RowKey(id int64) []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(id))
}

// Row returns a lease's key and value in Bucket. The value is etcd's leasepb.Lease with two extra
// fields.
func Row(l Lease) (key, value []byte) {
	value = protofield.AppendInt(nil, fieldID, l.ID)
	value = protofield.AppendInt(value, fieldTTL, l.TTLS)
	value = protofield.AppendInt(value, fieldRemaining, l.RemainingTTLS)
	value = protofield.AppendInt(value, fieldGranted, int64(l.GrantedSequence))
	value = protofield.AppendInt(value, fieldCheckpoint, int64(l.CheckpointSequence))
	return RowKey(l.ID), value
}

// ParseRow is the inverse of Row. It skips unknown fields and returns ErrRow, wrapped, for a
// malformed row. A row written by etcd has no GrantedSequence.
func ParseRow(key, value []byte) (Lease, error) {
	var l Lease
	for rest := value; len(rest) > 0; {
		field, kind, n := protowire.ConsumeField(rest)
		if n < 0 {
			return Lease{}, fmt.Errorf("%w: lease %x: %w", ErrRow, key, protowire.ParseError(n))
		}
		_, _, tag := protowire.ConsumeTag(rest)
		v, _ := protowire.ConsumeVarint(rest[tag:n])
		if rest = rest[n:]; kind != protowire.VarintType {
			continue
		}
		switch field {
		case fieldID:
			l.ID = int64(v)
		case fieldTTL:
			l.TTLS = int64(v)
		case fieldRemaining:
			l.RemainingTTLS = int64(v)
		case fieldGranted:
			l.GrantedSequence = v
		case fieldCheckpoint:
			l.CheckpointSequence = v
		default:
		}
	}
	if len(key) != 8 || l.ID == 0 || binary.BigEndian.Uint64(key) != uint64(l.ID) {
		return Lease{}, fmt.Errorf("%w: lease %x holds id %d", ErrRow, key, l.ID)
	}
	return l, nil
}

// SequenceRow returns the value to store under SequenceKey.
func SequenceRow(sequence uint64) []byte { return binary.BigEndian.AppendUint64(nil, sequence) }

// ParseSequence is the inverse of SequenceRow. It returns ErrRow, wrapped, for a malformed value.
func ParseSequence(value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: lease sequence of %d bytes", ErrRow, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

// ViewRow encodes the lease-service membership for storage under ViewKey.
func ViewRow(view *feedv1.View) ([]byte, error) {
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(view)
	if err != nil {
		return nil, fmt.Errorf("lease: encoding the lease-service membership: %w", err)
	}
	return value, nil
}

// ParseView is the inverse of ViewRow. It returns ErrRow, wrapped, for a malformed value.
func ParseView(value []byte) (*feedv1.View, error) {
	view := &feedv1.View{}
	if err := proto.Unmarshal(value, view); err != nil {
		return nil, fmt.Errorf("%w: lease-service membership: %w", ErrRow, err)
	}
	return view, nil
}
