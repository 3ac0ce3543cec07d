package request

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// This file holds the wait of a linearizable read on a standby or the target of a migration. A read index covers only
// what that cluster has copied, so the read also waits until the copy has reached a later read of its source.

// sourceTimeout limits that wait. It is below etcdctl's timeout, so that the user sees the cause.
const sourceTimeout = 3 * timing.T

// awaitSource returns a read snapshot with every write that the source had acknowledged before the call, or one in
// which the import has finished. The caller releases it. It returns api.ErrBehind after sourceTimeout.
func (d *Dispatcher) awaitSource(ctx context.Context) (*node.View, error) {
	state, err := d.backend.LinearState(ctx)
	if err != nil {
		return nil, err
	}
	arrived := migration.LastStep(state.Import)
	bounded, cancel := context.WithTimeout(ctx, d.backend.Timing().Of(sourceTimeout))
	defer cancel()
	for index := state.Index; ; {
		view, err := d.backend.Node.AtIndex(bounded, index)
		switch {
		case err != nil && bounded.Err() != nil && ctx.Err() == nil:
			return nil, api.ErrBehind
		case err != nil:
			return nil, err
		case !migration.Active(view.Import) || view.ImportCurrentAt.After(arrived):
			return view, nil
		}
		index = view.Index + 1
		view.Release()
	}
}

// runAfterSource answers a read once awaitSource has returned, unless too many calls are waiting.
func (d *Dispatcher) runAfterSource(r read) {
	r.sourceAwaited = true
	r.turn = nil // a turn ends with the first attempt
	taken := d.wait(func() {
		view, err := d.awaitSource(r.ctx)
		if err != nil {
			fail(err, r)
			return
		}
		defer view.Release()
		d.run(r, view)
	})
	if !taken {
		fail(rpctypes.ErrGRPCRequestTooManyRequests, r)
	}
}
