package history

import (
	"cmp"
	"context"
	"iter"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Follow returns a change for each revision after since, oldest first, and waits for further ones. It does not
// group revisions by their labels. It ends only with an error, such as a *CutError, ErrReplaced or that of ctx.
// Cluster.Retry must not limit the wait for a response, because the keys may never change.
func (c *Cluster) Follow(ctx context.Context, keys api.Range, since int64) iter.Seq2[Change, error] {
	return Sequence(func(emit func(Change) bool) error {
		var summary Summary
		var ended error
		times := &timeCache{cluster: c, keys: keys}
		err := c.receive(ctx, "follow changes", func(ctx context.Context) (func() (*pb.WatchResponse, error), error) {
			summary = Summary{}                          // the new watch repeats an incomplete revision
			if _, err := c.head(ctx, keys); err != nil { // a restored cluster would accept the watch
				return nil, err
			}
			return c.watch(ctx, keys, since+1, false)
		}, func(response *pb.WatchResponse) bool {
			if response.GetCompactRevision() != 0 {
				ended = &CutError{Oldest: response.GetCompactRevision()}
				return false
			}
			for _, event := range response.GetEvents() {
				summary.Add(event, Stamp{})
			}
			if response.GetFragment() {
				return true
			}
			for _, change := range summary.changes {
				since = change.Revision
				change.Time, ended = times.at(ctx, change.Revision)
				if ended != nil || !emit(change) {
					return false
				}
			}
			summary = Summary{}
			return true
		})
		return cmp.Or(err, ended)
	})
}

// timeCache looks up the times of ascending revisions. It reads ahead, so that it keeps up with a busy cluster.
type timeCache struct {
	cluster *Cluster
	keys    api.Range
	// stamps has the times of the revisions up to last that have changed the keys.
	stamps map[int64]Stamp
	last   int64
}

// at returns the time of a revision. If the cluster has none, it returns the present as the upper bound.
func (t *timeCache) at(ctx context.Context, revision int64) (Stamp, error) {
	if c := t.cluster; c.holdfast && revision > t.last {
		head, err := c.head(ctx, t.keys)
		if err != nil {
			return Stamp{}, err
		}
		const readAhead = 1000
		t.last, t.stamps = min(head, revision+readAhead-1), map[int64]Stamp{}
		request := &historyv1.ListChangesRequest{
			Key: []byte(t.keys.Key), RangeEnd: []byte(t.keys.End),
			MinRevision: revision, MaxRevision: t.last, Limit: readAhead,
		}
		page, err := c.call(ctx, "list changes", historyv1.NewHistoryClient(c.Conn).ListChanges, request)
		if err != nil {
			return Stamp{}, err
		}
		for _, listed := range page.GetChanges() {
			t.stamps[listed.GetRevision()] = stampOf(listed.GetTime())
		}
	}
	return cmp.Or(t.stamps[revision], Stamp{Latest: host.Now()}), nil
}
