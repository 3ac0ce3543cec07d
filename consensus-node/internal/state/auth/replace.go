package auth

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/tidwall/btree"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Limits on the auth state imported from another cluster. A name must fit in a database key, and the revision
// must not overflow when View.Version doubles it.
const (
	foreignNameBytesMax = 32768
	foreignRevisionMax  = 1 << 62
)

// Replacement is the auth state of another cluster.
type Replacement struct {
	enabled  bool
	revision uint64
	users    btree.Map[string, *authpb.User]
	roles    *btree.Map[string, *authpb.Role]
}

// ParseReplacement decodes and validates rows of etcd's user and role buckets.
func ParseReplacement(enabled bool, revision uint64, users, roles [][]byte) (*Replacement, error) {
	if revision > foreignRevisionMax {
		return nil, fmt.Errorf("auth revision %d is too large", revision)
	}
	r := &Replacement{enabled: enabled, revision: revision, roles: btree.NewMap[string, *authpb.Role](0)}
	for _, row := range users {
		if err := parseNamed(row, &authpb.User{}, &r.users); err != nil {
			return nil, fmt.Errorf("a user is invalid: %w", err)
		}
	}
	for _, row := range roles {
		if err := parseNamed(row, &authpb.Role{}, r.roles); err != nil {
			return nil, fmt.Errorf("a role is invalid: %w", err)
		}
	}
	if root, _ := r.users.Get(Root); enabled && !slices.Contains(root.GetRoles(), Root) {
		return nil, errors.New("auth is enabled without a user root that has the role root")
	}
	return r, nil
}

type named interface {
	proto.Message
	GetName() []byte
}

func parseNamed[M named](row []byte, m M, into *btree.Map[string, M]) error {
	if proto.Unmarshal(row, m) != nil {
		return errors.New("it cannot be decoded") // the library's text may differ between members
	}
	if n := len(m.GetName()); n == 0 || n > foreignNameBytesMax {
		return fmt.Errorf("its name has %d bytes", n)
	}
	into.Set(string(m.GetName()), m)
	return nil
}

// Replace makes r the table's state; r must not be used afterwards. Users whose password stays the same keep
// their tokens. The auth revision becomes r's, unless that is too low: it never decreases, and it must grow
// with every change of users or roles. b must already hold the feature level row, which the store requires
// before auth is enabled.
func (t *Table) Replace(r *Replacement, b *dbformat.Batch) {
	t.view = nil
	if !r.enabled {
		t.disable(b)
	}
	revision := max(t.state.revision, r.revision)
	if !t.holds(r) {
		revision = max(revision, t.state.revision+1)
		t.replaceRoles(r, b)
		t.replaceUsers(r, revision, b)
	}
	t.state.revision = revision
	b.Put(schema.Auth, []byte(schema.AuthRevision), numberRow(revision))
	if r.enabled {
		_ = t.enable(b) // ParseReplacement has checked root
	}
}

// holds reports whether the table has exactly r's users and roles.
func (t *Table) holds(r *Replacement) bool {
	return slices.EqualFunc(t.state.users.Values(), r.users.Values(), func(u *User, v *authpb.User) bool { return proto.Equal(u.stored, v) }) &&
		slices.EqualFunc(t.state.roles.Values(), r.roles.Values(), func(a, b *authpb.Role) bool { return proto.Equal(a, b) })
}

func (t *Table) replaceRoles(r *Replacement, b *dbformat.Batch) {
	for _, name := range t.state.roles.Keys() {
		if _, stays := r.roles.Get(name); !stays {
			b.Remove(schema.AuthRoles, []byte(name))
		}
	}
	for _, role := range r.roles.Values() {
		row := messageRow(role)
		t.state.allocated += int64(len(row) + messageBytes*(1+len(role.GetKeyPermission())))
		b.Put(schema.AuthRoles, role.GetName(), row)
	}
	t.state.roles = r.roles
}

func (t *Table) replaceUsers(r *Replacement, revision uint64, b *dbformat.Batch) {
	for _, name := range t.state.users.Keys() {
		if _, stays := r.users.Get(name); !stays {
			t.dropUser(name, b)
		}
	}
	for _, stored := range r.users.Values() {
		old, exists := t.state.users.Get(string(stored.GetName()))
		if exists && bytes.Equal(old.stored.GetPassword(), stored.GetPassword()) {
			t.putUser(stored, old.since, b)
			continue
		}
		b.Put(schema.OwnAuthPasswords, stored.GetName(), numberRow(revision))
		t.putUser(stored, revision, b)
		t.dropTokens(string(stored.GetName()), b)
	}
}
