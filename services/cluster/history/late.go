package history

import (
	"context"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// reportLateKeys reports as skipped the keys that clients have created in the plan's swept ranges, between its read
// and its last write, and the settled keys that they have changed. No condition of a write notices them, because the
// plan has no step for them.
func (w *writer) reportLateKeys(ctx context.Context) error {
	p, o := w.plan, w.outcome
	if o.Last-p.revision == int64(len(o.Revisions)) { // no other client has written meanwhile
		return nil
	}
	if err := w.reportUnsettled(ctx); err != nil {
		return err
	}
	late := map[string]bool{}
	for _, keys := range p.swept {
		if err := w.findCreated(ctx, keys, late); err != nil {
			return err
		}
	}
	if len(late) == 0 {
		return nil
	}
	for step, err := range p.Steps() {
		if err != nil {
			return err
		} else if step.Action != Delete { // it is wanted there, or has been listed
			delete(late, string(step.Key))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(late)) {
		if p.options.Leases == ExcludeLeases {
			now, err := w.cluster.Get(ctx, [][]byte{[]byte(key)}, 0) // a read of only the keys may omit the lease
			if err != nil {
				return err
			} else if now[0] == nil || now[0].GetLease() != 0 {
				continue
			}
		}
		w.reportLate([]byte(key))
	}
	return nil
}

// reportLate records and reports a key that a client has written, and for which the plan has no step.
func (w *writer) reportLate(key []byte) {
	w.skipped[string(key)] = true
	w.outcome.Counts[SkipConcurrent]++
	w.options.Skipped(Step{Action: SkipConcurrent, Key: key})
}

// findCreated adds to found the keys of a range that other clients have created, and that were not reported yet.
func (w *writer) findCreated(ctx context.Context, keys api.Range, found map[string]bool) error {
	const pageKeys = 20_000
	request := &pb.RangeRequest{
		Key: []byte(keys.Key), RangeEnd: []byte(keys.End), KeysOnly: true, Limit: pageKeys,
	}
	for {
		page, err := w.cluster.call(ctx, "read keys", pb.NewKVClient(w.cluster.Conn).Range, request)
		if err != nil {
			return err
		}
		for _, kv := range page.GetKvs() {
			key, created := string(kv.GetKey()), kv.GetCreateRevision()
			_, ours := slices.BinarySearch(w.outcome.Revisions, created)
			meanwhile := created > w.plan.revision && (created < w.outcome.Last || w.outcome.Last == 0)
			if meanwhile && !ours && !w.skipped[key] {
				found[key] = true
			}
			request.Key = []byte(key + "\x00")
		}
		if !page.GetMore() {
			return nil
		}
	}
}
