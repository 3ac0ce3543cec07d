package edge

import (
	"context"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// acknowledge records a revision that later reads must include. They would wait for ever if the cluster lost it,
// so a proxy that can outlive the nodes also includes it in the check for rollbacks.
func (e *Edge) acknowledge(revision int64) {
	e.acknowledged.Raise(revision)
	e.config.Written.Pass(revision)
	if e.config.Topology.Table().Own == "" {
		e.config.Topology.Committed(revision)
	}
}

// Acknowledged returns the highest revision that the proxy has sent to a client, and the highest compaction that it
// has acknowledged.
func (e *Edge) Acknowledged() (revision, compactRevision int64) {
	return e.acknowledged.Load(), e.compacted.Load()
}

// catchUpTo returns the revision that a read must include because other connections have been sent
// it, or 0 if the call requires that revision anyway. conn may be nil.
//
// An etcd member applies a write before it acknowledges it. A proxy passes on the leader's response
// instead, which the member that serves its reads may not have applied yet.
func (e *Edge) catchUpTo(call *calls.Call, conn *connection) int64 {
	if call.Class != routing.Serializable {
		return 0
	}
	revision := e.acknowledged.Load()
	if conn != nil && conn.group != nil {
		revision = max(revision, conn.group.seen())
	}
	if revision <= call.MinRevision {
		return 0
	}
	return revision
}

// readAtLeast runs read with revision as the call's minimum. Without a leader no member may ever reach
// that revision, so the read is then cancelled and repeated with the call's own minimum.
//
// A read that sends its response in parts must call begin before each, and stop if that returns false.
// It is not cancelled once it has begun.
func (e *Edge) readAtLeast(
	ctx context.Context, call *calls.Call, revision int64, read func(ctx context.Context, begin func() bool) error,
) error {
	if led := e.config.Topology.WhileLeader(); revision > 0 && led.Err() == nil {
		attempt, cancel := context.WithCancel(ctx)
		defer cancel()
		keep, kept := context.AfterFunc(led, cancel), false //nolint:contextcheck // it is not the call's context
		begin := func() bool {
			kept = kept || keep()
			return kept
		}
		own := call.MinRevision
		call.MinRevision = revision
		if err := read(attempt, begin); begin() || err == nil {
			return err
		}
		call.MinRevision = own
	}
	return read(ctx, func() bool { return true })
}

// compact serves Compact. A compaction has no revision for later reads to wait for, so a standalone
// member catches up before it responds.
func (e *Edge) compact(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	answer, err := e.config.Calls.Do(ctx, call)
	if err != nil {
		return nil, err
	}
	e.compacted.Raise(wire.CompactRevision(call.Request))
	if table := e.config.Topology.Table(); table.Own != "" {
		ctx, cancel := context.WithTimeout(ctx, table.Timing.Of(timing.T))
		defer cancel()
		_, _ = e.config.Calls.Do(ctx, calls.Barrier(routing.Control)) // the compaction has succeeded either way
	}
	return answer, nil
}
