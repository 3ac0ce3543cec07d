package request

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

// The size of a page of changes. A page also ends once its keys have pageKeyBytes, or once pageValueBytes have been
// read to learn the sizes of values.
const (
	changesDefault = 20
	changesMax     = 1000
	pageKeyBytes   = 512 << 10
	pageValueBytes = 64 << 20
)

func (d *Dispatcher) listChanges(call *consensusv1.Call, request *historyv1.ListChangesRequest) (work, error) {
	switch {
	case len(request.GetKey()) == 0:
		return work{}, rpctypes.ErrGRPCEmptyKey
	case min(request.GetMinRevision(), request.GetMaxRevision(), request.GetLimit()) < 0:
		return work{}, status.Errorf(codes.InvalidArgument, "holdfast: min_revision %d, max_revision %d and limit %d must not be negative",
			request.GetMinRevision(), request.GetMaxRevision(), request.GetLimit())
	}
	return work{linear: true, long: true, read: func(ctx context.Context, view *node.View) (proto.Message, error) {
		if request.GetMaxRevision() > view.KV.Revision() {
			return nil, rpctypes.ErrGRPCFutureRev
		}
		turn, err := d.LongReads.Begin(ctx, claimOf(call, 0)) // it claims no memory, so it waits only for CPU time
		if err != nil {
			return nil, err
		}
		defer turn.End()
		return d.pageOfChanges(view, turn, request)
	}}, nil
}

func (d *Dispatcher) pageOfChanges(
	view *node.View, turn *pacedRead, request *historyv1.ListChangesRequest,
) (proto.Message, error) {
	page := &historyv1.ListChangesResponse{Revision: view.KV.Revision(), CompactRevision: max(0, view.KV.CompactRevision())}
	var undos map[int64]*historyv1.Undo
	if request.GetGroupUndos() {
		page.UndosGrouped = true
		undos = d.backend.Node.Undos.Log().Undos(page.GetCompactRevision())
	}
	changes, more := findChanges(view.KV.Paced(turn.Step), undos, request)
	times := d.backend.Node.Times.View()
	var keyBytes, valueBytes int64
	for _, s := range changes {
		if keyBytes >= pageKeyBytes || valueBytes >= pageValueBytes {
			more = true
			break
		}
		size, err := sizeOfValues(view.Values, turn, s.Puts)
		if err != nil {
			return nil, err
		}
		if sample := int64(len(s.Puts)); sample < s.Created+s.Updated {
			size = size * (s.Created + s.Updated) / sample
		}
		written := times.TimeOf(s.Revision)
		if migration.Active(view.Import) || s.Revision <= view.Import.GetFinished().GetRevision() {
			written.EarliestUnixMs = 0 // it bounds only when the revision was copied
		}
		page.Changes = append(page.Changes, &historyv1.Change{
			Revision: s.Revision, Time: written, Created: s.Created, Updated: s.Updated, Deleted: s.Deleted,
			Key: []byte(s.Prefix), ValueBytes: size, Undo: s.undo,
		})
		keyBytes, valueBytes = keyBytes+int64(len(s.Prefix)), valueBytes+size
	}
	if more {
		page.NextRevision = page.GetChanges()[len(page.GetChanges())-1].GetRevision() - 1
	}
	return page, turn.Err() // the scan may have ended early
}

func sizeOfValues(values mvcc.Values, turn *pacedRead, revisions []mvcc.Revision) (bytes int64, err error) {
	for _, revision := range revisions {
		if err := turn.Step(); err != nil {
			return 0, err
		}
		kv, err := values.Value(revision)
		if err != nil {
			return 0, err
		}
		bytes += int64(len(kv.GetValue()))
	}
	return bytes, nil
}

func (p *parser) resolveTime(_ *consensusv1.Call, request *historyv1.ResolveTimeRequest) (work, error) {
	if request.GetTime() == nil || min(request.GetUnixMs(), request.GetAgoMs()) < 0 {
		return work{}, status.Error(codes.InvalidArgument, "holdfast: set unix_ms or ago_ms to a number that is not negative")
	}
	return work{linear: true, long: true, read: func(_ context.Context, view *node.View) (proto.Message, error) {
		times := p.backend.Node.Times.View()
		response := &historyv1.ResolveTimeResponse{
			UnixMs: request.GetUnixMs(), NowUnixMs: times.NowMs(), CompactRevision: max(0, view.KV.CompactRevision()),
			Generation: view.Generation(),
		}
		if _, relative := request.GetTime().(*historyv1.ResolveTimeRequest_AgoMs); relative {
			response.UnixMs = times.NowMs() - request.GetAgoMs()
		}
		if view.Import != nil {
			response.Copy = &historyv1.Copy{Active: migration.Active(view.Import)}
			if standby := p.backend.Node.Standby(); standby != nil {
				response.Copy.LagMs = standby.LagMs
			}
		}
		var certain bool
		response.Revision, response.MaxRevision, certain = times.RevisionAt(response.GetUnixMs(), view.KV.Revision())
		response.Uncertain = !certain
		return response, nil
	}}, nil
}
