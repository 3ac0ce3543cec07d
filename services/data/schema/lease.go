package schema

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// Field numbers of etcd's leasepb.Lease, which is not part of its API module.
const (
	leaseID        protowire.Number = 1
	leaseTTL       protowire.Number = 2
	leaseRemaining protowire.Number = 3
	// These are Holdfast extensions, numbered well above any field that etcd may add. etcd skips unknown fields.
	leaseGranted    protowire.Number = 100
	leaseCheckpoint protowire.Number = 101
)

// LeaseRow is a row of the bucket Lease: etcd's leasepb.Lease with two extra fields.
type LeaseRow struct {
	ID int64
	// TTLS is the granted time to live, and RemainingTTLS what was left of it at the last checkpoint, in seconds.
	TTLS, RemainingTTLS int64
	// GrantedSequence and CheckpointSequence number the grant and the last checkpoint. They are 0 in etcd's rows.
	GrantedSequence, CheckpointSequence uint64
}

// LeaseKey returns the key of a lease's row: its ID, big-endian.
func LeaseKey(id int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

// Encode returns the key and the value of the row.
func (l LeaseRow) Encode() (key, value []byte) {
	value = protofield.AppendInt(nil, leaseID, l.ID)
	value = protofield.AppendInt(value, leaseTTL, l.TTLS)
	value = protofield.AppendInt(value, leaseRemaining, l.RemainingTTLS)
	value = protofield.AppendInt(value, leaseGranted, int64(l.GrantedSequence))
	value = protofield.AppendInt(value, leaseCheckpoint, int64(l.CheckpointSequence))
	return LeaseKey(l.ID), value
}

// ParseLease decodes the value of a row, and skips unknown fields. It returns an error if the value is malformed.
func ParseLease(value []byte) (LeaseRow, error) {
	var l LeaseRow
	for f, err := range protofield.All(value) {
		switch {
		case err != nil:
			return LeaseRow{}, err
		case f.Is(leaseID, protowire.VarintType):
			l.ID = int64(f.Int)
		case f.Is(leaseTTL, protowire.VarintType):
			l.TTLS = int64(f.Int)
		case f.Is(leaseRemaining, protowire.VarintType):
			l.RemainingTTLS = int64(f.Int)
		case f.Is(leaseGranted, protowire.VarintType):
			l.GrantedSequence = f.Int
		case f.Is(leaseCheckpoint, protowire.VarintType):
			l.CheckpointSequence = f.Int
		}
	}
	return l, nil
}
