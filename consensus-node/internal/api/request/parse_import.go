package request

import (
	"cmp"
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// importStepBytesMax limits the size of one step of a live migration, regardless of --max-request-bytes.
const importStepBytesMax = migration.PartBytesMax + 1<<10

// importStep proposes one step of a live migration into this cluster. Apply validates it.
func (p *parser) importStep(call *consensusv1.Call, request *migrationv1.ImportRequest) (work, error) {
	if len(call.GetRequest()) > importStepBytesMax {
		return work{}, rpctypes.ErrGRPCRequestTooLarge
	}
	// An import sends its steps one at a time, so the step need not be queued within Admit.
	cost := int64(len(request.GetPart().GetData()))
	if err := cmp.Or(p.guard.CheckSpace(cost), p.guard.Admit(cost, func() {})); err != nil {
		return work{}, err
	}
	return work{serve: func(ctx context.Context, id authorize.Identity) *consensusv1.Answer {
		b := p.backend
		if !b.Leads() {
			return b.Redirect(ctx, call, b.Raft.Status().Leader)
		}
		if err := p.checkFirstImportStep(ctx, request); err != nil {
			return b.Failed(ctx, call, err)
		}
		if request.GetPart().GetAuthEnabled() && !b.Node.State().Auth.Enabled() {
			if err := p.auth.CheckPorts(ctx); err != nil {
				return b.Failed(ctx, call, err)
			}
		}
		command := &journalv1.Command{Command: &journalv1.Command_ImportStep{ImportStep: call.GetRequest()}}
		if request.GetClaim().GetStandby() {
			command.StandbyUnixMs = host.Now().UnixMilli()
		}
		return p.auth.Propose(ctx, call, id, command)
	}}, nil
}

// checkFirstImportStep keeps a step that cannot begin an import out of the log, where it would raise the
// feature level for good even though apply refuses it.
func (p *parser) checkFirstImportStep(ctx context.Context, request *migrationv1.ImportRequest) error {
	if p.backend.Node.State().Import != nil {
		return nil
	}
	view, err := p.backend.LinearState(ctx) // a new leader may not have applied the first claim yet
	if err != nil {
		return err
	}
	return view.CheckFirstImportStep(request)
}

func importStatus(*consensusv1.Call, *migrationv1.ImportStatusRequest) (work, error) {
	return work{linear: true, read: func(_ context.Context, view *node.View) (proto.Message, error) {
		response := view.ImportStatus()
		response.NowUnixMs = host.Now().UnixMilli()
		return response, nil
	}}, nil
}
