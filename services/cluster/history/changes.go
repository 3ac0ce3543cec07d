package history

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

// Changes implements [Source].
func (c *Cluster) Changes(ctx context.Context, q Query) iter.Seq2[Change, error] {
	return Sequence(func(emit func(Change) bool) error {
		asked := q
		q, err := c.bound(ctx, q)
		if err != nil || q.Since >= q.Until {
			return err
		}
		// With the head as its limit, the list would omit an undo that is still running.
		err = c.listChanges(ctx, asked, emit)
		switch {
		case status.Code(err) != codes.Unimplemented:
			return err
		case q.NeedsTimes:
			return nil
		}
		return c.replayChanges(ctx, q, emit)
	})
}

// bound fills in the query's Until, and checks that the cluster has reached its revisions.
func (c *Cluster) bound(ctx context.Context, q Query) (Query, error) {
	head, err := c.head(ctx, q.Keys)
	q.Until = cmp.Or(q.Until, head)
	if err == nil && max(q.Since, q.Until) > head {
		err = futureRevision(max(q.Since, q.Until), head)
	}
	return q, err
}

// listChanges asks Holdfast for the changes, which it finds in its index.
func (c *Cluster) listChanges(ctx context.Context, q Query, emit func(Change) bool) error {
	const pageChanges = 1000
	request := &historyv1.ListChangesRequest{
		Key: []byte(q.Keys.Key), RangeEnd: []byte(q.Keys.End), MinRevision: q.Since + 1, MaxRevision: q.Until,
		Limit: int64(cmp.Or(q.Limit, pageChanges)), GroupUndos: true, OverlappingUndos: q.Overlapping,
	}
	for {
		page, err := c.call(ctx, "list changes", historyv1.NewHistoryClient(c.Conn).ListChanges, request)
		if err != nil {
			return err
		}
		for _, listed := range page.GetChanges() {
			if !emit(Change{
				Revision: listed.GetRevision(), Time: stampOf(listed.GetTime()), Key: listed.GetKey(), ValueBytes: listed.GetValueBytes(),
				Created: listed.GetCreated(), Updated: listed.GetUpdated(), Deleted: listed.GetDeleted(),
				Undo: listed.GetUndo(), UndoKnown: page.GetUndosGrouped() && listed.GetTime().GetUnixMs() != 0,
			}) {
				return nil
			}
		}
		if request.MaxRevision = page.GetNextRevision(); request.GetMaxRevision() == 0 {
			return q.CutAt(page.GetCompactRevision(), 0)
		}
	}
}

// CutAt returns a *CutError if the query reaches back before the oldest state of a source, and otherwise nil.
// Revision 1 is the empty store, so nothing precedes it.
func (q Query) CutAt(oldest int64, timeline uint32) error {
	if oldest <= max(q.Since, 1) {
		return nil
	}
	return &CutError{Oldest: oldest, Timeline: timeline}
}

func stampOf(t *historyv1.Time) Stamp {
	known := func(ms int64) time.Time {
		if ms == 0 {
			return time.Time{}
		}
		return time.UnixMilli(ms)
	}
	if t.GetUncertain() {
		return Stamp{Earliest: known(t.GetEarliestUnixMs()), Latest: known(t.GetLatestUnixMs())}
	}
	return Stamp{At: known(t.GetUnixMs())}
}

// replayChanges finds the changes with watches, which etcd has too. A watch goes only forwards, so it
// replays growing intervals of revisions, the newest first.
func (c *Cluster) replayChanges(ctx context.Context, q Query, emit func(Change) bool) error {
	const revisionsFirst, revisionsMax, growth = 4, 1 << 18, 16
	oldest := max(q.Since, 1)
	for length, until := int64(min(max(q.Limit, revisionsFirst), revisionsMax)), q.Until; until > oldest; {
		since, summary := max(until-length, oldest), Summary{Limit: q.Limit}
		// The watch starts one revision early, so that it fails unless the state before each change can be read.
		err := c.search(ctx, Query{Keys: q.Keys, Since: since - 1, Until: until}, func(event *mvccpb.Event) bool {
			if event.GetKv().GetModRevision() > since {
				summary.Add(event, Stamp{})
			}
			return true
		})
		if cut, ok := errors.AsType[*CutError](err); ok {
			oldest = cut.Oldest
			continue
		}
		if err != nil || !summary.Emit(emit) {
			return err
		}
		length, until = min(growth*length, revisionsMax), since
	}
	return q.CutAt(oldest, 0)
}
