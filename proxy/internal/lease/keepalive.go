package lease

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/base/await"
)

// inFlightMax limits the leases with pending keepalives on one client stream. At the limit the
// stream is no longer read, so one unresponsive owner would block the leases of all owners. The
// limit is therefore higher than a client's lease count; each pending lease uses about a kilobyte.
// A lease counts once however often the client repeats its keepalive, which clientv3 does every
// half second.
const inFlightMax = 1 << 16

// keepStreamState is the state of one client's LeaseKeepAlive stream.
type keepStreamState struct {
	service       *Service
	grpc          grpc.ServerStream
	raiseRevision func(revision int64) int64
	trace         Trace
	credentials   atomic.Pointer[consensusv1.Credentials]
	slots         chan struct{} // one token for each lease in waiting
	wake          chan struct{} // capacity 1

	mu sync.Mutex
	// waiting holds the leases that have unanswered requests.
	waiting map[int64]requests
	ready   []response
	err     error
	eof     bool
	ended   bool
}

// requests counts the pending requests for one lease: those covered by the renewal in flight, and
// those that arrived after it started. A client may rely on the full TTL from the time of its
// request, so a renewal cannot answer later requests. They share the next renewal.
type requests struct{ covered, behind int }

type response struct{ lease, ttl, revision int64 }

// Trace starts the record of one renewal. It returns the span context to send to the owner, and a
// function that ends the record. owner is the instance that was asked last, or empty.
type Trace func(lease int64) (spanContext []byte, end func(owner string, ttlS int64, err error))

// KeepAlive serves one stream. If lost is not nil, closing it ends the stream with etcd's "no
// leader" error. A nil trace disables tracing.
//
// raiseRevision receives the revision that a response header is about to carry, and returns the highest
// revision sent to the client so far. An instance learns revisions from its feed and may lag behind what the
// client knew when it sent the request, so the header carries the higher of the two. It must not carry
// anything newer: the lease may be gone by then, and a client that compares revisions would see a renewal
// after the lease ended.
func (s *Service) KeepAlive(
	stream grpc.ServerStream, credentials *consensusv1.Credentials, lost <-chan struct{}, raiseRevision func(revision int64) int64, trace Trace,
) error {
	ks := &keepStreamState{
		service: s, grpc: stream, raiseRevision: raiseRevision, trace: trace,
		slots: make(chan struct{}, inFlightMax), wake: make(chan struct{}, 1), waiting: map[int64]requests{},
	}
	ks.credentials.Store(credentials)
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	defer ks.end()
	// RecvMsg returns at the latest when the handler does, so there is no need to wait for this
	// goroutine.
	go ks.receive(ctx)
	for {
		ready, err, finished := ks.take()
		for _, r := range ready {
			if err := ks.send(r); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
		if finished {
			return nil
		}
		select {
		case <-ks.wake:
		case <-lost:
			return rpctypes.ErrGRPCNoLeader
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}

func (ks *keepStreamState) receive(ctx context.Context) {
	for {
		var request pb.LeaseKeepAliveRequest
		if err := ks.grpc.RecvMsg(&request); err != nil {
			ks.mu.Lock()
			if errors.Is(err, io.EOF) {
				ks.eof = true
			} else if ks.err == nil {
				ks.err = err
			}
			ks.mu.Unlock()
			await.Notify(ks.wake)
			return
		}
		if ks.joins(request.GetID()) {
			continue
		}
		select {
		case ks.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		ks.mu.Lock()
		ks.waiting[request.GetID()] = requests{covered: 1}
		ks.mu.Unlock()
		ks.renew(request.GetID())
	}
}

// joins queues a request behind the renewal in flight for its lease, and reports whether there is
// one.
func (ks *keepStreamState) joins(lease int64) bool {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	r, ok := ks.waiting[lease]
	if ok {
		r.behind++
		ks.waiting[lease] = r
	}
	return ok
}

// renew starts one renewal. The next renewal of the same lease starts only after these responses
// are sent, which keeps them in order and limits their number.
func (ks *keepStreamState) renew(lease int64) {
	r := &renewal{instances: ks.service.instances, lease: lease, live: ks.live, permit: ks.permit, primary: ks}
	known := ks.raiseRevision(0)
	done := func(o outcome) {
		o.revision = max(o.revision, known)
		ks.done(lease, o)
	}
	r.done = done
	if ks.trace != nil {
		span, end := ks.trace(lease)
		r.span = span
		r.done = func(o outcome) {
			end(r.owner, o.ttl, o.err)
			done(o)
		}
	}
	if ks.service.instances.ready(lease) {
		r.attempt()
	} else {
		go r.attempt() // opening a stream may block, and must not delay the client's other leases
	}
}

// permit makes the renewal if the client may write all keys of the lease, which is the right to revoke it.
func (ks *keepStreamState) permit(r *renewal) {
	request, _ := (&consensusv1.LeaseRevoke{Id: r.lease}).MarshalVT() // encoding an integer field cannot fail
	credentials, err := ks.service.rights.Permit(ks.grpc.Context(), &calls.Call{
		Method: consensusv1.Method_METHOD_LEASE_REVOKE, Request: request, Credentials: ks.credentials.Load(), SpanContext: r.span,
	})
	if err != nil {
		r.done(outcome{err: err})
		return
	}
	if session := credentials.GetSession(); session != nil { // the token stays, so that each renewal extends it
		ks.credentials.Store(&consensusv1.Credentials{Session: session, Token: ks.credentials.Load().GetToken()})
	}
	r.permit = nil
	r.attempt()
}

// checkPrimary returns the client's error if another cluster decides when leases end.
func (ks *keepStreamState) checkPrimary() error {
	_, err := ks.service.caller.Do(ks.grpc.Context(), calls.PrimaryCheck())
	return err
}

func (ks *keepStreamState) live() bool {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	return !ks.ended
}

func (ks *keepStreamState) done(lease int64, o outcome) {
	ks.mu.Lock()
	if o.err == nil {
		ks.ready = append(ks.ready, response{lease, o.ttl, o.revision})
	} else if ks.err == nil {
		ks.err = o.err
	}
	ks.mu.Unlock()
	await.Notify(ks.wake)
}

// take returns the responses that are ready and the error, if any, that ends the stream. finished
// means that the client has closed its side and all requests have been answered.
func (ks *keepStreamState) take() (ready []response, err error, finished bool) { //nolint:revive // the error is data here
	ks.mu.Lock()
	defer ks.mu.Unlock()
	ready, ks.ready = ks.ready, nil
	return ready, ks.err, ks.eof && len(ks.waiting) == 0
}

// send sends one response for each request that a renewal covered, as etcd does, and starts the
// next renewal for requests that have arrived since.
func (ks *keepStreamState) send(r response) error {
	ks.mu.Lock()
	covered := ks.waiting[r.lease].covered
	ks.mu.Unlock()
	ks.raiseRevision(r.revision)
	for range covered {
		table := ks.service.topology.Table()
		header := wire.Header{ClusterID: table.ClusterID, MemberID: table.Leader, Revision: r.revision, Term: ks.service.topology.RaiseTerm(table.Term)}
		if err := ks.grpc.SendMsg(&wire.Frame{Data: wire.KeepAliveResponse(header, r.lease, r.ttl)}); err != nil {
			return err
		}
	}
	if ks.answered(r.lease) {
		go ks.renew(r.lease) // an attempt may block, and must not delay other leases' responses
	}
	return nil
}

// answered removes the covered requests and reports whether the lease has more pending.
func (ks *keepStreamState) answered(lease int64) (others bool) {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	if behind := ks.waiting[lease].behind; behind > 0 {
		ks.waiting[lease] = requests{covered: behind}
		return true
	}
	delete(ks.waiting, lease)
	<-ks.slots
	if ks.eof {
		await.Notify(ks.wake) // this may have been the last one
	}
	return false
}

func (ks *keepStreamState) end() {
	ks.mu.Lock()
	ks.ended = true
	ks.mu.Unlock()
}
