package auth

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// sinceKey is the row of schema.OwnAuth with the auth revision at which auth was last enabled or restored.
const sinceKey = "since"

func numberRow(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// messageRow encodes a user or role. That cannot fail: their strings were valid UTF-8 when they were decoded.
func messageRow(m proto.Message) []byte {
	row, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	return row
}

// enabledRows returns the rows that enable auth at a revision.
func enabledRows(revision uint64) []dbformat.Row {
	return []dbformat.Row{
		{Bucket: schema.Auth, Key: []byte(schema.AuthEnabled), Value: []byte{1}},
		{Bucket: schema.OwnAuth, Key: []byte(sinceKey), Value: numberRow(revision)},
	}
}

// Import collects the rows of a snapshot that is being restored.
type Import struct{ state View }

// Row records one row of Bucket.
func (im *Import) Row(key, value []byte) error { return im.state.setRow(key, value) }

// Rows returns the rows to add to the restored database.
func (im *Import) Rows() []dbformat.Row {
	if !im.state.enabled {
		return nil
	}
	// Raise the feature level, so that releases without auth support refuse to open the database.
	return append(enabledRows(im.state.revision),
		dbformat.Row{Bucket: schema.OwnMeta, Key: []byte(schema.OwnMetaFormat), Value: feature.Auth.Row()})
}

// Restore rebuilds a table. rows calls fn for every row of a bucket, and may reuse key and value.
func Restore(rows func(bucket string, fn func(key, value []byte) error) error) (*Table, error) {
	t, since := New(), map[string]uint64{}
	for _, step := range []struct {
		bucket string
		read   func(key, value []byte) error
	}{
		{schema.Auth, t.state.setRow},
		{schema.OwnAuth, t.state.setRow},
		{schema.AuthRoles, t.restoreRole},
		{schema.OwnAuthPasswords, func(key, value []byte) (err error) {
			since[string(key)], err = parseNumber(value)
			return err
		}},
		{schema.AuthUsers, func(key, value []byte) error { return t.restoreUser(key, value, since[string(key)]) }},
		{schema.OwnAuthTokens, t.restoreToken},
	} {
		if err := rows(step.bucket, step.read); err != nil {
			return nil, fmt.Errorf("auth: restoring bucket %s: %w", step.bucket, err)
		}
	}
	return t, nil
}

func parseNumber(value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("a stored auth revision has %d bytes instead of 8", len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

func (v *View) setRow(key, value []byte) (err error) {
	switch string(key) {
	case schema.AuthEnabled:
		v.enabled = string(value) == "\x01"
	case schema.AuthRevision:
		v.revision, err = parseNumber(value)
		v.revision = max(v.revision, 1)
	case sinceKey:
		v.since, err = parseNumber(value)
	}
	return err
}

func (t *Table) restoreRole(key, value []byte) error {
	role := &authpb.Role{}
	if err := proto.Unmarshal(value, role); err != nil {
		return fmt.Errorf("role %q: %w", key, err)
	}
	t.state.roles.Set(string(key), role)
	return nil
}

func (t *Table) restoreUser(key, value []byte, since uint64) error {
	stored := &authpb.User{}
	if err := proto.Unmarshal(value, stored); err != nil {
		return fmt.Errorf("user %q: %w", key, err)
	}
	if string(stored.GetName()) != string(key) {
		return fmt.Errorf("user %q is stored under the name %q", stored.GetName(), key)
	}
	t.setUser(stored, since)
	return nil
}

func (t *Table) restoreToken(key, value []byte) error {
	const expiryBytes = 8
	u, ok := t.state.users.Get(string(value[min(expiryBytes, len(value)):]))
	if !ok {
		return errors.New("a token belongs to no user")
	}
	t.indexToken(token{user: u.name, expiresMs: int64(binary.BigEndian.Uint64(value)), hash: TokenHash(key)})
	return nil
}
