package follow

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// Import describes the revisions that a source has copied from another cluster, as a standby or as the
// target of a migration. The source knows when it copied them, but not when they were written.
type Import struct {
	// Last is the last such revision. It is 0 if there is none, and math.MaxInt64 while the import is active.
	Last int64
	// Complete is a time before which an active import has every revision of the other cluster. It is
	// the start of 1970 if that is unknown.
	Complete time.Time
	// Source is the other cluster while the import is active, and otherwise zero.
	Source Identity
	// FirstComplete is the revision at which an active import has its first complete copy, or 0 if that is unknown.
	FirstComplete int64
}

// Active reports whether the source still copies another cluster.
func (i Import) Active() bool { return i.Last == math.MaxInt64 }

// ImportStatus returns the state of the source's own import, or nil if its release has no imports.
func (s *Source) ImportStatus(ctx context.Context) (*migrationv1.ImportResponse, error) {
	response, err := connect.Call(ctx, s.Logger, "ask whether the source is a standby",
		migrationv1.NewMigrationClient(s.Client).ImportStatus, &migrationv1.ImportStatusRequest{})
	if status.Code(err) == codes.Unimplemented {
		err = nil
	}
	return response, err
}

// Import returns what the source has copied from another cluster.
func (s *Source) Import(ctx context.Context) (Import, error) {
	response, err := s.ImportStatus(ctx)
	state := response.GetState()
	if state == nil || state.GetFinished() != nil {
		return Import{Last: state.GetFinished().GetRevision()}, err
	}
	return Import{
		Last: math.MaxInt64, Complete: time.UnixMilli(state.GetProgress().GetCurrentUnixMs()),
		Source:        Identity{state.GetSourceClusterId(), state.GetClaim().GetSourceGeneration()},
		FirstComplete: state.GetClaim().GetSnapshotRevision(),
	}, nil
}

// readImport updates m.imported after a read of the changelog, unless the consumer needs no times. An
// import can begin or resume only before a client's first write, so later reads need no call.
func (m *merger) readImport(ctx context.Context) (err error) {
	if m.options.Complete.IsZero() || m.importRead && m.state.Revision > max(m.imported.Last, 1) {
		return nil
	}
	m.importRead = true
	m.imported, err = m.source.Import(ctx)
	return err
}

// deliverProgress delivers a progress record. before is m.imported from before the read of the
// changelog, all of whose revisions have been delivered.
func (m *merger) deliverProgress(r Record, before Import) error {
	copying := m.state.Revision < m.imported.Last
	if copying && before.Complete.After(m.complete) {
		m.complete = before.Complete
	}
	r.Fenced, r.CopyOf = m.fenced, m.imported.Source
	return m.emitTimed(r, !copying && !m.fenced)
}

// prompt reports whether the changelog's time for a change at a revision is close to that of the change.
func (m *merger) prompt(revision int64, late bool) bool {
	return m.marksLate && !late && revision > m.imported.Last
}
