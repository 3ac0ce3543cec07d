package read

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/fair"
)

// A read of one key, or of a range of keys, waits at most this long for an equal one that has been sent.
const (
	keyDelayMax   = 20 * time.Millisecond
	rangeDelayMax = time.Second
)

// Begin counts a read as in progress until the caller passes the returned hash of its request to End. duplicate
// reports whether an equal read is already in progress.
func (r *Reader) Begin(request []byte) (hash uint64, duplicate bool) {
	hash = r.reading.Hash(request)
	return hash, r.reading.Add(hash, 1) > 1
}

// End stops counting a read that Begin has counted.
func (r *Reader) End(hash uint64) { r.reading.Add(hash, -1) }

// Shared makes a read with a fetch that calls with the same request and credentials may use too, and passes the reply
// to use. The node checks the credentials as for any read.
//
// No caller raises the requirements of another. The fetch therefore asks for no minimum revision, and the callers for
// which its result is too old try again, each with those that need the same revision.
func (r *Reader) Shared(ctx context.Context, call calls.Call, use func(Reply)) error {
	credentials, err := call.Credentials.MarshalVT()
	if err != nil {
		return err
	}
	delayMax := keyDelayMax
	if call.Large {
		delayMax = rangeDelayMax
	}
	needed, used := call.MinRevision, false
	fetch := func(call calls.Call, minRevision int64) error {
		call.MinRevision = minRevision
		key := fmt.Sprintf("%t %d %d %s%s", call.RequireLeader, minRevision, len(credentials), credentials, call.Request)
		return r.shared.Do(ctx, key, &call, delayMax, func(reply Reply) {
			if used = reply.Revision >= needed || minRevision == needed; used {
				use(reply)
			}
		})
	}
	if err = fetch(call, 0); err == nil && !used || needed > 0 && errors.Is(err, rpctypes.ErrGRPCFutureRev) {
		err = fetch(call, needed)
	}
	if err != nil && ctx.Err() != nil {
		return status.FromContextError(ctx.Err()).Err()
	}
	return err
}

// fetchShared makes one read for calls that have the same requirements.
func (r *Reader) fetchShared(ctx context.Context, all []*calls.Call) (Reply, error) {
	call := *all[0]
	for _, other := range all[1:] {
		if len(call.SpanContext) == 0 {
			call.SpanContext = other.SpanContext
		}
		// The backlog of one client must not delay the others. The client of a read of one key is not known yet.
		if other.Client != call.Client || other.Client == (fair.Client{}) {
			call.Client = fair.Client{Connection: r.reading.Hash(call.Request)}
		}
	}
	r.config.Shared.Add(float64(len(all) - 1))
	return r.Alone(ctx, &call)
}
