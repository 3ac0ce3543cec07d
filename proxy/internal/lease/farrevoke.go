package lease

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

const (
	// farFrom is the round trip to an owner from which the leader asks it instead of the proxy.
	farFrom = time.Millisecond
	// farRevokesMax limits that to a proxy with few revokes, because the leader does not batch its requests.
	farRevokesMax = 4
)

// distance is the round trip to an instance. It is the shortest of all probes, so that load does not pass for
// distance, and unknown while the latest has failed.
type distance struct{ shortest atomic.Int64 }

func (d *distance) observe(took time.Duration, err error) {
	switch shortest := time.Duration(d.shortest.Load()); {
	case err != nil:
		d.shortest.Store(0)
	case shortest == 0 || took < shortest:
		d.shortest.Store(int64(max(took, 1)))
	}
}

func (d *distance) far() bool { return time.Duration(d.shortest.Load()) >= farFrom }

func (d *distance) near() bool { return d.shortest.Load() > 0 && !d.far() }

// atLeader has the leader block the renewals and then revoke the lease, if the owner is far from this proxy. Owners
// are near the leader, so that saves a round trip. It returns nil, nil if nothing was proposed and the proxy must
// take both steps itself.
func (r *revoking) atLeader(ctx context.Context) (*consensusv1.Answer, error) {
	s := r.service
	epoch := s.topology.Table().LeaseMembership.GetEpoch()
	to, err := s.instances.owner(r.lease)
	if err != nil || s.revoking.Load() > farRevokesMax || !s.instances.far(to) {
		return nil, nil //nolint:nilerr,nilnil // see above
	}
	call := *r.call
	call.Method = consensusv1.Method_METHOD_BLOCK_AND_REVOKE
	batch := &leasev1.KeepAliveBatch{
		Instance: to.name, Incarnation: to.incarnation, KeepAlives: []*leasev1.KeepAlive{r.stopRequest()},
	}
	if call.Request, err = batch.MarshalVT(); err != nil {
		return nil, status.Error(codes.Internal, "proxy: cannot encode the lease revocation: "+err.Error())
	}
	r.stopped = &to // it may receive the request whatever the outcome
	answer, err := s.caller.Do(ctx, &call)
	if err == nil && len(answer.GetResponse()) == 0 {
		return nil, nil //nolint:nilnil // see above
	}
	// A follower's answer lacks the block's epoch. The leader proposes a revoke only if that is the current one, so
	// it is at least the one from before the call.
	r.epoch = max(epoch, answer.GetBlockedEpoch())
	return answer, err
}

// far reports whether the instance can be dialled, and is far from this proxy.
func (i *Instances) far(to instance) bool {
	route, err := i.route(to)
	return err == nil && route.distance.far()
}
