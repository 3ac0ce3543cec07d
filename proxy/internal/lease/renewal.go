package lease

import (
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// The backoff between attempts at one keepalive, and the shorter one for a lease that has probably just moved.
var (
	retryBackoff = clock.Backoff{First: 10 * time.Millisecond, Max: 200 * time.Millisecond, Jitter: 1}
	movedBackoff = clock.Backoff{First: time.Millisecond, Max: time.Millisecond, Jitter: 1}
)

// keepAliveBytes is the size that a keepalive is charged in a batch.
const keepAliveBytes = 32

// renewal is one keepalive and its retry state. Each attempt goes to the current owner. Retries are
// safe because a duplicate keepalive is harmless.
type renewal struct {
	instances *Instances
	lease     int64
	span      []byte
	owner     string // of the last attempt
	attempts  int32
	epoch     uint32 // low bits of the membership's epoch at the last retry
	// began is the time of the first attempt. After the request timeout the client gets an error, because
	// another proxy may be able to reach the owner.
	began time.Time
	// live reports whether the client is still waiting. done is called once, unless the client is
	// gone.
	live func() bool
	done func(outcome)
	// permit checks the client's permission and continues the renewal. It is nil once it has done so.
	permit func(*renewal)
	// primary is the client's stream. Unlike a method value, it costs no allocation.
	primary interface{ checkPrimary() error }
}

// outcome is the result of a keepalive: a TTL in seconds (0 if the lease does not exist), or an
// error that ends the client's stream.
type outcome struct {
	ttl, revision int64
	err           error
}

// errUnreachable means that no instance is reachable.
var errUnreachable = status.Error(codes.Unavailable, "etcdserver: no lease-service is reachable")

// attempt sends the keepalive to the owner. It may block while a stream opens.
func (r *renewal) attempt() {
	if !r.live() {
		return
	}
	keepAlive := &leasev1.KeepAlive{Lease: r.lease, SpanContext: r.span}
	if r.permit != nil {
		version := r.instances.topology.Table().AuthVersion
		if version.Enabled() {
			go r.permit(r) // asking a node must not delay other leases
			return
		}
		keepAlive.CheckFrom = uint64(version) + 1
	}
	if r.attempts++; r.attempts == 1 {
		r.began = time.Now()
	}
	if table := r.instances.topology.Table(); table.Fenced || table.LeaseMembership.GetExpiryPaused() {
		go r.sendIfPrimary(keepAlive)
		return
	}
	r.send(keepAlive)
}

// sendIfPrimary refuses the keepalive on a standby or a fenced cluster, whose owner would let it time out. It asks a
// node, because the proxy's table is out of date just after a promotion.
func (r *renewal) sendIfPrimary(keepAlive *leasev1.KeepAlive) {
	if err := r.primary.checkPrimary(); err != nil {
		r.done(outcome{err: err})
		return
	}
	r.send(keepAlive)
}

func (r *renewal) send(keepAlive *leasev1.KeepAlive) {
	to, err := r.instances.owner(r.lease)
	if err != nil {
		r.done(outcome{err: errUnreachable})
		return
	}
	r.owner = to.name
	stream, err := r.instances.stream(to)
	if err == nil {
		_, err = stream.Go(keepAlive, keepAliveBytes, r)
	}
	switch {
	case err == nil:
	case errors.Is(err, batch.ErrFull) || r.instances.reachable():
		r.later()
	default:
		r.done(outcome{err: errUnreachable})
	}
}

// Done implements batch.Waiter. It must not block, so retries, which may open a stream, run on
// another goroutine.
func (r *renewal) Done(answer *leasev1.KeepAliveAnswer, err error) {
	if err != nil {
		r.later()
		return
	}
	r.instances.topology.SawAuth(api.AuthVersion(answer.GetAuthVersion()))
	switch answer.GetOutcome() {
	case leasev1.Outcome_OUTCOME_RENEWED:
		r.done(outcome{ttl: answer.GetTtlS(), revision: answer.GetRevision()})
	case leasev1.Outcome_OUTCOME_NOT_FOUND:
		r.done(outcome{revision: answer.GetRevision()})
	case leasev1.Outcome_OUTCOME_NOT_OWNER:
		r.instances.topology.ObserveLeaseMembership(answer.GetLeaseMembership())
		r.later()
	case leasev1.Outcome_OUTCOME_UNAVAILABLE, leasev1.Outcome_OUTCOME_UNSPECIFIED, leasev1.Outcome_OUTCOME_DONE:
		r.later()
	}
}

// later schedules a retry after an exponential backoff or at the next change of the lease-service membership.
// It fails the renewal if the timeout has passed.
func (r *renewal) later() {
	if time.Since(r.began) >= r.instances.topology.Timing().Request() {
		r.done(outcome{err: timeoutError(r.instances.topology)})
		return
	}
	backoff := retryBackoff
	if epoch := uint32(r.instances.topology.Table().LeaseMembership.GetEpoch()); r.attempts == 1 || epoch != r.epoch {
		r.epoch, backoff = epoch, movedBackoff
	}
	r.instances.after(backoff.Delay(int(r.attempts)-1), r)
}

// timeoutError returns etcd's error for a request to a lease's owner that timed out: it names a missing leader as the cause.
func timeoutError(follower *topology.Follower) error {
	if table := follower.Table(); table.ClusterID != 0 && !table.HasLeader() {
		return rpctypes.ErrGRPCNoLeader
	}
	return rpctypes.ErrGRPCTimeout
}
