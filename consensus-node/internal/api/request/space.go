package request

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// overQuota handles a permitted write that does not fit; cause is ErrFull or ErrCompacting of package writeguard.
// A write that a running compaction may make space for waits for it, for up to half of its timeout, and is then
// started again.
func (a *arrival) overQuota(call *consensusv1.Call, cause error) {
	d := a.dispatcher
	refuse := func() { a.answer(call, d.backend.Failed(a.ctx, call, rpctypes.ErrGRPCNoSpace)) }
	if errors.Is(cause, writeguard.ErrFull) { // as in etcd, the alarm is raised before the client gets the error
		d.guard.RaiseNoSpace(func(error) { refuse() })
		return
	}
	deadline := a.began.Add(d.backend.Timeout(call) / 2)
	retry := func() {
		ctx, cancel := context.WithDeadline(a.ctx, deadline)
		defer cancel()
		_, compact := d.backend.Node.Revisions()
		if err := d.maintenance.AwaitCompaction(ctx, compact, nil); err != nil && ctx.Err() == nil {
			refuse()
			return
		}
		a.startLarge(call) // all waiting writes are parsed again at the same moment
	}
	if d.backend.Node.Alarms().Has(pb.AlarmType_NOSPACE) || !time.Now().Before(deadline) || !d.wait(retry) {
		refuse()
	}
}
