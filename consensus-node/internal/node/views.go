package node

import (
	"errors"
	"slices"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Views holds the latest read snapshot (View) that a Node has published. It is separate from the Node so that
// the parts that the Node depends on can read the state too. Reads cost one atomic load. A zero or nil Views
// behaves like that of a stopped node.
type Views struct {
	view   atomic.Pointer[View]
	closed atomic.Bool
}

func (v *Views) load() *View {
	if v == nil {
		return nil
	}
	return v.view.Load()
}

// set publishes next, which may be nil, and releases the previous view.
func (v *Views) set(next *View) {
	if last := v.view.Swap(next); last != nil {
		last.Release()
	}
	if next != nil && v.closed.Load() {
		v.set(nil)
	}
}

// Close releases the published view. From then on Current fails, even if Apply is still running, as
// it may be after a disk failure.
func (v *Views) Close() {
	v.closed.Store(true)
	v.set(nil)
}

// Current returns the latest view, which the caller must release.
func (v *Views) Current() (*View, error) {
	for {
		view := v.load()
		if view == nil {
			return nil, rpctypes.ErrGRPCStopped
		}
		if view.acquire() {
			return view, nil
		}
	}
}

// State returns the latest state without access to values, or nil once the node has stopped. It is
// immutable and needs no release.
func (v *Views) State() *apply.View {
	if view := v.load(); view != nil {
		return view.View
	}
	return nil
}

// Alarms returns the active alarms.
func (v *Views) Alarms() apply.Alarms {
	if state := v.State(); state != nil {
		return state.Alarms
	}
	return nil
}

// Auth returns the users, roles and tokens, or nil once the node has stopped.
func (v *Views) Auth() *auth.View {
	if state := v.State(); state != nil {
		return state.Auth
	}
	return nil
}

// Importing reports whether the cluster refuses client writes because it imports another one's data.
func (v *Views) Importing() bool {
	state := v.State()
	return state != nil && migration.Active(state.Import)
}

// Standby returns the lag of a standby, or nil if the cluster is not one.
func (v *Views) Standby() *statusv1.Standby {
	if state := v.State(); state != nil {
		return migration.DescribeStandby(state.Import, state.KV.Revision(), host.Now().UnixMilli())
	}
	return nil
}

// Generation returns the cluster's generation, or 0 once the node has stopped.
func (v *Views) Generation() uint64 {
	if state := v.State(); state != nil {
		return state.Generation()
	}
	return 0
}

// Keys returns the key index, or nil once the node has stopped.
func (v *Views) Keys() *mvcc.View {
	if state := v.State(); state != nil {
		return state.KV
	}
	return nil
}

// Revisions returns the head and compact revisions, or zeros once the node has stopped.
func (v *Views) Revisions() (head, compact int64) {
	if keys := v.Keys(); keys != nil {
		return keys.Revision(), keys.CompactRevision()
	}
	return 0, 0
}

// Members returns the member list, which is empty once the node has stopped.
func (v *Views) Members() *member.List {
	if state := v.State(); state != nil {
		return state.Members
	}
	return &member.List{}
}

// Lists reports whether the member list has the member id.
func (v *Views) Lists(id uint64) bool {
	_, ok := v.Members().Get(id)
	return ok
}

// Confidential reports whether the log and the links carry data that some client may not read. They must not
// compress that together with the client's own writes, because metrics show their sizes.
func (v *Views) Confidential() bool {
	users := v.Auth()
	return users == nil || users.Restricted()
}

// IsLimitedUser reports whether auth is enabled and name is that of a user without the root role, and not that
// of a member.
func (v *Views) IsLimitedUser(name string) bool {
	state := v.State()
	named := func(m member.Member) bool { return m.Name == name }
	if state == nil || !state.Auth.Enabled() || slices.ContainsFunc(state.Members.Members(), named) {
		return false
	}
	return errors.Is(state.Auth.Caller(name).Root(), rpctypes.ErrGRPCPermissionDenied)
}
