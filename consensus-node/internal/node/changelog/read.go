package changelog

import (
	"iter"
	"slices"
	"sort"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
)

// pageWeight limits a response: once its changes have this total weight (see weightMax), it ends after the
// remaining changes of the same Raft entry.
const pageWeight = 1 << 10

// Read answers a request as of view. It leaves the cluster ID unset.
func (l *Log) Read(view *apply.View, request *changelogv1.ChangesRequest) *changelogv1.ChangesResponse {
	response := &changelogv1.ChangesResponse{
		Revision: view.KV.Revision(), Index: view.Index, LeaseCount: int64(view.Leases.Len()), AuthVersion: uint64(view.Auth.Version()),
		Fenced: view.Alarms.Fenced(),
	}
	l.mu.Lock()
	response.StartedUnixNs = l.startedNs
	l.mu.Unlock()
	changes, covered, more := l.page(request, view.Index)
	if response.More = more; more {
		last := changes[len(changes)-1]
		response.Revision, response.Index = last.revision, last.index
	}
	for _, c := range changes {
		response.Changes = append(response.Changes, c.message())
	}
	if !covered {
		response.State = &changelogv1.State{Auth: authMessage(&view.Auth.Stored)}
		leases, _ := view.Leases.Page(0, view.Leases.Len())
		for _, lease := range leases {
			response.State.Leases = append(response.State.Leases, &changelogv1.Lease{Id: lease.ID, TtlS: lease.TTLS})
		}
	}
	for _, t := range l.timesIn(request.GetRevision(), response.GetRevision()) {
		response.Times = append(response.Times, &changelogv1.RevisionTime{Revision: t.revision, UnixNs: t.unixNs, Late: t.late})
	}
	return response
}

// page copies the first changes after the request's revision and Raft index, up to index last. covered is
// false if the caller must get the current state instead, and more is set if the page was cut short.
func (l *Log) page(request *changelogv1.ChangesRequest, last uint64) (page []change, covered, more bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	revision, index := request.GetRevision(), request.GetIndex()
	if request.GetState() || index > last || index < l.floorIndex && revision <= l.floorRevision {
		return nil, false, false
	}
	first := sort.Search(len(l.changes), func(i int) bool { return l.changes[i].index > index && l.changes[i].revision >= revision })
	weight := 0
	for _, c := range l.changes[first:] {
		if c.index > last {
			break
		}
		if weight >= pageWeight && c.index != page[len(page)-1].index {
			return page, true, true
		}
		page, weight = append(page, c), weight+int(c.weight)
	}
	return page, true, false
}

// timesIn copies the times that apply to the revisions in (after, last].
func (l *Log) timesIn(after, last int64) []revisionTime {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last <= after {
		return nil
	}
	search := func(revision int64) int {
		return sort.Search(len(l.times), func(i int) bool { return l.times[i].revision >= revision })
	}
	return slices.Clone(l.times[search(after+1):min(search(last)+1, len(l.times))])
}

func (c change) message() *changelogv1.Change {
	m := &changelogv1.Change{Revision: c.revision, UnixNs: c.unixNs, Late: c.late}
	switch {
	case c.auth != nil:
		m.Change = &changelogv1.Change_Auth{Auth: authMessage(c.auth)}
	case c.revoked:
		m.Change = &changelogv1.Change_Revoked{Revoked: &changelogv1.Revoked{Id: c.lease, DeletedKeys: c.deletedKeys}}
	default:
		m.Change = &changelogv1.Change_Granted{Granted: &changelogv1.Lease{Id: c.lease, TtlS: c.ttlS}}
	}
	return m
}

func authMessage(state *auth.Stored) *changelogv1.Auth {
	rows := func(all iter.Seq2[string, []byte]) (rows []*changelogv1.Row) {
		for name, value := range all {
			rows = append(rows, &changelogv1.Row{Name: []byte(name), Value: value})
		}
		return rows
	}
	return &changelogv1.Auth{Enabled: state.Enabled(), Revision: state.Revision(), Users: rows(state.UserRows), Roles: rows(state.RoleRows)}
}
