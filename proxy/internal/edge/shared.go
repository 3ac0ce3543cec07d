package edge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/services/fair"
)

// A read of one key, or of a range of keys, waits at most this long for an equal one that has been sent.
const (
	keyDelayMax   = 20 * time.Millisecond
	rangeDelayMax = time.Second
)

// read serves a Range. Concurrent equal ones share a fetch.
func (e *Edge) read(ctx context.Context, x *Request, conn *connection) error {
	hash := e.reading.Hash(x.call.Request)
	defer e.reading.Add(hash, -1)
	// Without a leader, no member may ever reach the revision that another caller has seen.
	if e.reading.Add(hash, 1) == 1 || x.call.Class == routing.Serializable && !e.config.Topology.Table().HasLeader() {
		return e.callAlone(ctx, x, conn, e.keys)
	}
	err := e.readShared(ctx, x, conn)
	switch {
	case err != nil && ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case errors.Is(err, rpctypes.ErrGRPCUserEmpty): // auth may have just been enabled
		return e.callAlone(ctx, x, conn, e.keys)
	}
	return err
}

// readShared shares a fetch among calls with equal credentials. The node checks them as for any read.
func (e *Edge) readShared(ctx context.Context, x *Request, conn *connection) (err error) {
	call, delayMax := x.call, keyDelayMax
	if call.Large {
		delayMax = rangeDelayMax
		e.limitResponse(ctx, &call)
	}
	if call.Credentials, err = e.commonCredentials(ctx, &call); status.Code(err) == codes.Unavailable {
		return err // the read itself reports a refusal, after it has validated the request
	}
	credentials, err := call.Credentials.MarshalVT()
	if err != nil {
		return err
	}
	key := fmt.Sprintf("%t %d %s%s", call.RequireLeader, len(credentials), credentials, call.Request)
	return e.shared.Do(ctx, key, &call, delayMax, func(r reply) { x.respond(r, conn, nil) })
}

// commonCredentials returns credentials that have no more rights than the call's, and that other clients are
// likely to have too. With an error it returns the call's own.
func (e *Edge) commonCredentials(ctx context.Context, call *calls.Call) (credentials *consensusv1.Credentials, err error) {
	switch hasToken := len(call.Credentials.GetToken()) > 0; {
	case hasToken && call.Large && call.Class != routing.Serializable:
		// Each login has its own token. Exchanging it for the user's session takes a small linearizable read.
		credentials, err = e.config.Rights.Permit(ctx, call)
	case hasToken, e.config.Rights.Enabled():
		credentials = call.Credentials
	}
	return credentials, err
}

// fetchShared makes one read that satisfies all the calls.
func (e *Edge) fetchShared(ctx context.Context, all []*calls.Call) (reply, error) {
	call := *all[0]
	for _, other := range all[1:] {
		call.MinRevision = max(call.MinRevision, other.MinRevision)
		if len(call.SpanContext) == 0 {
			call.SpanContext = other.SpanContext
		}
		if other.Client != call.Client { // the backlog of one client must not delay the others
			call.Client = fair.Client{Connection: e.reading.Hash(call.Request)}
		}
	}
	e.config.Metrics.sharedReads.Add(float64(len(all) - 1))
	return e.ask(ctx, &call, e.config.Calls.Do)
}
