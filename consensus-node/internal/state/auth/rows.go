package auth

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/services/schema"
)

// etcd's buckets. Bucket holds enabledKey (one byte) and revisionKey (a number); the others map names to
// authpb.User and authpb.Role. Numbers have 8 bytes, big-endian.
const (
	Bucket      = schema.Auth
	UsersBucket = schema.AuthUsers
	RolesBucket = schema.AuthRoles
	enabledKey  = schema.AuthEnabled
	revisionKey = schema.AuthRevision
)

// Holdfast's own buckets, which a restore from a snapshot does not copy.
const (
	// ownBucket holds, under sinceKey, the auth revision at which auth was last enabled or restored.
	ownBucket = schema.OwnAuth
	sinceKey  = "since"
	// passwordsBucket maps a user's name to the revision at which the password was set.
	passwordsBucket = schema.OwnAuthPasswords
	// tokensBucket maps a TokenHash to the expiry in Unix milliseconds, followed by the user's name.
	tokensBucket = schema.OwnAuthTokens
)

func numberRow(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// messageRow encodes a user or role. That cannot fail: their strings were valid UTF-8 when they were decoded.
func messageRow(m proto.Message) []byte {
	row, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	return row
}

// enabledRows returns the rows that enable auth at a revision.
func enabledRows(revision uint64) []dbformat.Row {
	return []dbformat.Row{
		{Bucket: Bucket, Key: []byte(enabledKey), Value: []byte{1}},
		{Bucket: ownBucket, Key: []byte(sinceKey), Value: numberRow(revision)},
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
	return append(enabledRows(im.state.revision), dbformat.Row{Bucket: feature.Bucket, Key: []byte(feature.Key), Value: feature.Auth.Row()})
}

// Restore rebuilds a table. rows calls fn for every row of a bucket, and may reuse key and value.
func Restore(rows func(bucket string, fn func(key, value []byte) error) error) (*Table, error) {
	t, since := New(), map[string]uint64{}
	for _, step := range []struct {
		bucket string
		read   func(key, value []byte) error
	}{
		{Bucket, t.state.setRow},
		{ownBucket, t.state.setRow},
		{RolesBucket, t.restoreRole},
		{passwordsBucket, func(key, value []byte) (err error) {
			since[string(key)], err = parseNumber(value)
			return err
		}},
		{UsersBucket, func(key, value []byte) error { return t.restoreUser(key, value, since[string(key)]) }},
		{tokensBucket, t.restoreToken},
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
	case enabledKey:
		v.enabled = string(value) == "\x01"
	case revisionKey:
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
