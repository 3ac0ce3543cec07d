package lease

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// The rows of schema.OwnLease, which hold the lease sequence and the lease-service membership.
const (
	SequenceKey = "sequence"
	ViewKey     = schema.ViewKey
)

// ErrRow is returned, wrapped, for a row that cannot be parsed. The database is corrupt.
var ErrRow = errors.New("lease: malformed row")

// RowKey returns a lease's key in Bucket.
func RowKey(id int64) []byte { return schema.LeaseKey(id) }

// Row returns a lease's key and value in Bucket.
func Row(l Lease) (key, value []byte) { return schema.LeaseRow(l).Encode() }

// ParseRow is the inverse of Row. It skips unknown fields and returns ErrRow, wrapped, for a
// malformed row. A row written by etcd has no GrantedSequence.
func ParseRow(key, value []byte) (Lease, error) {
	l, err := schema.ParseLease(value)
	if err != nil {
		return Lease{}, fmt.Errorf("%w: lease %x: %w", ErrRow, key, err)
	}
	if len(key) != 8 || l.ID == 0 || binary.BigEndian.Uint64(key) != uint64(l.ID) {
		return Lease{}, fmt.Errorf("%w: lease %x holds id %d", ErrRow, key, l.ID)
	}
	return Lease(l), nil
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
