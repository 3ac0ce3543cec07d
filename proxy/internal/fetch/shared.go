package fetch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// A read of one key, or of a range of keys, waits at most this long for an equal one that has been sent.
const (
	keyDelayMax   = 20 * time.Millisecond
	rangeDelayMax = time.Second
)

// Begin counts a read as in progress until the caller passes the returned hash of its request to End. duplicate
// reports whether an equal read is already in progress.
func (f *Fetcher) Begin(request []byte) (hash uint64, duplicate bool) {
	hash = f.reading.Hash(request)
	return hash, f.reading.Add(hash, 1) > 1
}

// End stops counting a read that Begin has counted.
func (f *Fetcher) End(hash uint64) { f.reading.Add(hash, -1) }

// Shared makes a read with a fetch that calls with the same request and credentials may use too, and passes the reply
// to use. The node checks the credentials as for any read.
//
// No caller raises the requirements of another. The fetch therefore asks for no minimum revision, and the callers for
// which its result is too old try again, each with those that need the same revision.
func (f *Fetcher) Shared(ctx context.Context, call calls.Call, use func(Reply)) error {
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
		s := &sharer{Call: call, record: stage.From(ctx), joined: stage.Now()}
		defer s.recordFetch(ctx)
		return f.shared.Do(ctx, key, s, delayMax, func(reply Reply) {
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
func (f *Fetcher) fetchShared(ctx context.Context, all []*sharer) (Reply, error) {
	call := all[0].Call
	for _, other := range all[1:] {
		if telemetry.DecodeSpanContext(other.SpanContext).IsSampled() {
			call.SpanContext = other.SpanContext
		}
		// The backlog of one client must not delay the others. The client of a read of one key is not known yet.
		if other.Client != call.Client || other.Client == (memory.Client{}) {
			call.Client = memory.Client{Connection: f.reading.Hash(call.Request)}
		}
	}
	f.config.Shared.Add(float64(len(all) - 1))
	fetch := &stage.Record{Context: ctx, DetailFrom: math.MaxInt64}
	for _, s := range all {
		if s.record != nil {
			fetch.DetailFrom = min(fetch.DetailFrom, s.record.DetailFrom)
			s.fetch.Store(fetch)
		}
	}
	return f.Alone(fetch, &call) //nolint:contextcheck // fetch wraps ctx
}

// sharer is one call that waits for a shared fetch.
type sharer struct {
	calls.Call
	record *stage.Record // may be nil
	joined stage.Time
	// fetch has the stages of the fetch once that has started.
	fetch atomic.Pointer[stage.Record]
}

// recordFetch adds the wait for the fetch, and the stages of the fetch, to the call's record.
func (s *sharer) recordFetch(ctx context.Context) {
	fetch, now := s.fetch.Load(), stage.Now()
	if s.record == nil || now < s.record.DetailFrom && fetch.Empty() && ctx.Err() == nil {
		return
	}
	s.record.Add(stage.Stage{Name: stage.SharedRead, Start: s.joined, End: now, Inner: fetch})
	if fetch != nil {
		s.record.Inherit(fetch)
		if ctx.Err() != nil { // the fetch has yet to record its attempt
			s.record.Incomplete.Store(true)
		}
	}
}
