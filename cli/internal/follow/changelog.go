package follow

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// changelogInterval is the time between reads of the changelog. Revisions wait for the next read.
const changelogInterval = 100 * time.Millisecond

// merger merges Holdfast's changelog (its recent lease and auth changes) with the revisions from the watch.
// It replaces Follower.dispatch and the polls, which only a source without a changelog needs.
type merger struct {
	*Follower
	// ahead holds revisions from the watch that the changelog has not covered yet.
	ahead []Record
	// waiting holds the request of a Sync call, which is answered once the changelog has been read to its end.
	waiting []finding
	// times (when revisions were applied) and ttls (by lease ID) come from the current changelog response.
	times []*changelogv1.RevisionTime
	ttls  map[int64]int64
	// marksLate is set if that response says which of its times are late.
	marksLate bool
	// fenced is set if that response came from a fenced cluster.
	fenced bool
	// mismatch is set if the follower's lease count or auth version differs from the source's, as it may
	// after the source was restored.
	mismatch bool
	// imported is valid once importRead is set.
	imported   Import
	importRead bool
}

// errNoChangelog means that the source is etcd.
var errNoChangelog = errors.New("the source has no changelog")

// run merges until an error occurs, which may be errNoChangelog.
func (m *merger) run(ctx context.Context) error {
	for {
		next := time.After(changelogInterval)
		for more := true; more; {
			var err error
			if more, err = m.read(ctx); err != nil {
				return err
			}
		}
		if _, err := m.release(m.waiting); err != nil {
			return err
		}
		select {
		case found := <-m.findings: // only Sync submits one
			m.waiting = []finding{found}
		case <-next:
			m.waiting = nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// read delivers one response, with the revisions that it covers.
func (m *merger) read(ctx context.Context) (more bool, err error) {
	began, seen := time.Now(), m.received.Load()
	request := &changelogv1.ChangesRequest{Revision: m.state.Revision, Index: m.state.Index, State: m.mismatch}
	response, err := connect.Call(ctx, m.source.Logger, "read the changelog", changelogv1.NewChangelogClient(m.source.Client).Changes, request)
	if status.Code(err) == codes.Unimplemented {
		return false, errNoChangelog
	} else if err != nil {
		return false, err
	}
	if response.GetMore() { // a partial response lacks the current revision, so skip the rollback check
		seen = 0
	}
	if err := m.checkHead(response.GetClusterId(), response.GetRevision(), seen); err != nil {
		return false, err
	}
	if _, err := SameGeneration(m.generation, response.Lineage); err != nil {
		return false, err
	}
	before := m.imported
	if err := m.readImport(ctx); err != nil {
		return false, err
	}
	m.source.compresses.Store(response.GetCompresses())
	m.marksLate = response.Lineage != nil
	m.fenced = response.GetFenced()
	m.times, m.ttls = response.GetTimes(), map[int64]int64{}
	for _, lease := range response.GetState().GetLeases() {
		m.ttls[lease.GetId()] = lease.GetTtlS()
	}
	for _, change := range response.GetChanges() {
		// A fence stops revisions but not auth changes, so a change after the last revision may follow the fence.
		afterFence := m.fenced && change.GetAuth() != nil && change.GetRevision() == response.GetRevision()
		if err := m.deliverChange(ctx, change, afterFence); err != nil {
			return false, err
		}
	}
	if err := m.advance(ctx, response.GetRevision(), false); err != nil {
		return false, err
	}
	if state := response.GetState(); state != nil {
		if err := m.adopt(state); err != nil {
			return false, err
		}
	}
	if response.GetMore() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.state.Index = response.GetIndex()
		return true, nil
	}
	m.mismatch = response.GetState() == nil &&
		(int64(len(m.state.Leases)) != response.GetLeaseCount() || m.state.Auth.version() != response.GetAuthVersion())
	if m.mismatch {
		return true, nil
	}
	return false, m.deliverProgress(Record{Kind: KindProgress, Time: began, Index: response.GetIndex()}, before)
}

// deliverChange delivers a lease or auth change after the revisions that precede it. It skips a change that
// the state already has, which happens if the follower started with State.Index 0. If afterFence is set, the
// change does not show that the history is complete up to its time.
func (m *merger) deliverChange(ctx context.Context, change *changelogv1.Change, afterFence bool) error {
	granted, revoked := change.GetGranted(), change.GetRevoked()
	if err := m.advance(ctx, change.GetRevision(), revoked.GetDeletedKeys()); err != nil {
		return err
	}
	r := Record{Time: time.Unix(0, change.GetUnixNs())}
	switch auth := authOf(change.GetAuth()); {
	case granted != nil && m.state.Leases[granted.GetId()] != granted.GetTtlS():
		r.Kind, r.Lease = KindGrant, Lease{ID: granted.GetId(), TTL: granted.GetTtlS()}
	case revoked.GetDeletedKeys() || revoked != nil && m.granted(revoked.GetId()):
		r.Kind, r.Lease = KindRevoke, Lease{ID: revoked.GetId()}
	case auth.version() > m.state.Auth.version():
		r.Kind, r.Auth = KindAuth, auth
	default:
		return nil
	}
	return m.emitTimed(r, !afterFence && m.prompt(m.state.Revision, change.GetLate()))
}

// advance delivers the revisions up to last. revokes is set if a lease revocation caused revision last.
func (m *merger) advance(ctx context.Context, last int64, revokes bool) error {
	for m.state.Revision < last {
		for len(m.ahead) == 0 {
			select {
			case m.ahead = <-m.batches:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		r := m.ahead[0]
		m.ahead, r.Revokes = m.ahead[1:], revokes && r.Revision == last
		for len(m.times) > 0 && m.times[0].GetRevision() < r.Revision {
			m.times = m.times[1:]
		}
		prompt := false
		if len(m.times) > 0 {
			r.Time = time.Unix(0, m.times[0].GetUnixNs())
			prompt = m.prompt(r.Revision, m.times[0].GetLate())
		}
		if err := m.grantUsed(r, m.ttls); err != nil {
			return err
		}
		if err := m.emitTimed(r, prompt); err != nil {
			return err
		}
	}
	return nil
}

// adopt delivers the differences between the follower's state and the source's at the same revision.
func (m *merger) adopt(state *changelogv1.State) error {
	var records []Record
	for _, id := range slices.Sorted(maps.Keys(m.state.Leases)) {
		if m.ttls[id] == 0 {
			records = append(records, Record{Kind: KindRevoke, Lease: Lease{ID: id}})
		}
	}
	for _, lease := range state.GetLeases() {
		if m.state.Leases[lease.GetId()] != lease.GetTtlS() {
			records = append(records, Record{Kind: KindGrant, Lease: Lease{ID: lease.GetId(), TTL: lease.GetTtlS()}})
		}
	}
	if auth := authOf(state.GetAuth()); auth.version() != m.state.Auth.version() {
		records = append(records, Record{Kind: KindAuth, Auth: auth})
	}
	for _, r := range records {
		if err := m.emit(r); err != nil {
			return err
		}
	}
	return nil
}

// authOf converts the changelog's auth state to the rows that etcd stores. It returns nil for nil.
func authOf(message *changelogv1.Auth) *Auth {
	if message == nil {
		return nil
	}
	rows := func(messages []*changelogv1.Row) (rows []Row) {
		for _, row := range messages {
			rows = append(rows, Row{row.GetName(), row.GetValue()})
		}
		return rows
	}
	enabled := []byte{0}
	if message.GetEnabled() {
		enabled[0] = 1
	}
	revision := binary.BigEndian.AppendUint64(nil, message.GetRevision())
	settings := []Row{{[]byte(schema.AuthEnabled), enabled}, {[]byte(schema.AuthRevision), revision}}
	return &Auth{Settings: settings, Users: rows(message.GetUsers()), Roles: rows(message.GetRoles())}
}

// version grows with every auth change. It is 0 for nil.
func (a *Auth) version() uint64 {
	switch {
	case a == nil:
		return 0
	case a.Enabled():
		return 2*a.Revision() + 1
	}
	return 2 * a.Revision()
}
