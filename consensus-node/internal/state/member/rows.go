package member

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/holdfastdb/holdfast/services/data/schema"
)

// The constant parts of the rows that store the membership, as in etcd.
const (
	// VersionKey is the row of schema.Cluster that holds Version.String.
	VersionKey = "clusterVersion"
	// RemovedValue is the value of each RowKey in schema.MembersRemoved.
	RemovedValue = "removed"
)

// ErrRow is returned, wrapped, for a row that cannot be parsed. The database is corrupt.
var ErrRow = errors.New("member: malformed row")

// row has the fields, names and order of etcd's membership.Member.
type row struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	IsLearner  bool     `json:"isLearner,omitempty"`
	Name       string   `json:"name,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
}

// RowKey returns a member's key in Bucket and RemovedBucket: its ID in hex.
func RowKey(id uint64) []byte { return strconv.AppendUint(nil, id, 16) }

// ParseRowKey is the inverse of RowKey. It returns ErrRow, wrapped, for a malformed key.
func ParseRowKey(key []byte) (uint64, error) {
	id, err := strconv.ParseUint(string(key), 16, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%w: member id %q", ErrRow, key)
	}
	return id, nil
}

// Row returns a member's key and value in Bucket. The value is in etcd's JSON format.
func Row(m Member) (key, value []byte) {
	value, _ = json.Marshal(row{ // cannot fail: row has only numbers, booleans and strings
		ID: m.ID, PeerURLs: m.PeerURLs, IsLearner: m.Learner, Name: m.Name, ClientURLs: m.ClientURLs,
	})
	return RowKey(m.ID), value
}

// ParseRow is the inverse of Row. It returns ErrRow, wrapped, for a malformed row.
func ParseRow(key, value []byte) (Member, error) {
	id, err := ParseRowKey(key)
	if err != nil {
		return Member{}, err
	}
	r := row{ID: id}
	if err := json.Unmarshal(value, &r); err != nil {
		return Member{}, fmt.Errorf("%w: member %s: %w", ErrRow, key, err)
	}
	if r.ID != id {
		return Member{}, fmt.Errorf("%w: member %s holds id %x", ErrRow, key, r.ID)
	}
	return Member{ID: id, PeerURLs: r.PeerURLs, Learner: r.IsLearner, Name: r.Name, ClientURLs: r.ClientURLs}, nil
}

// Read returns the members in a database. rows calls fn for each row of a bucket. Read returns the error of rows, or
// ErrRow, wrapped, together with the members that it has read until then.
func Read(rows func(bucket string, fn func(key, value []byte) error) error) (members []Member, err error) {
	err = rows(schema.Members, func(key, value []byte) error {
		m, err := ParseRow(key, value)
		members = append(members, m)
		return err
	})
	return members, err
}

// ReadRemoved is like [Read] for the IDs of the removed members.
func ReadRemoved(rows func(bucket string, fn func(key, value []byte) error) error) (removed []uint64, err error) {
	err = rows(schema.MembersRemoved, func(key, _ []byte) error {
		id, err := ParseRowKey(key)
		removed = append(removed, id)
		return err
	})
	return removed, err
}
