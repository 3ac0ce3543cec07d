package history

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/maphash"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// settledPageKeys is the number of settled keys that are checked with one read.
const settledPageKeys = 10_000

// fingerprint identifies the value and the lease of a key, which is nil if it does not exist. It is never empty.
func fingerprint(kv *mvccpb.KeyValue) []byte {
	if kv == nil {
		return []byte{0}
	}
	hash := binary.BigEndian.AppendUint64(nil, maphash.Bytes(hashSeed, kv.GetValue()))
	return binary.AppendVarint(hash, kv.GetLease())
}

// reportUnsettled reports as skipped the keys that needed no write when the plan was made, but would need one now.
func (w *writer) reportUnsettled(ctx context.Context) error {
	var page []Step
	for step, err := range w.plan.settled.steps() {
		if err != nil {
			return err
		}
		if len(page) == settledPageKeys {
			if err := w.checkSettled(ctx, page); err != nil {
				return err
			}
			page = page[:0]
		}
		page = append(page, step)
	}
	return w.checkSettled(ctx, page)
}

// checkSettled is reportUnsettled for one page, which it overwrites.
func (w *writer) checkSettled(ctx context.Context, page []Step) error {
	page, err := w.dropUntouched(ctx, page)
	if err != nil {
		return err
	}
	for steps := range slices.Chunk(page, txnOpsMax) {
		var keys [][]byte
		for _, step := range steps {
			keys = append(keys, step.Key)
		}
		now, err := w.cluster.Get(ctx, keys, 0)
		if err != nil {
			return err
		}
		for i, step := range steps {
			settled := bytes.Equal(step.Value, fingerprint(now[i])) || step.Action == Kept && now[i] != nil
			if !settled && !w.plan.excludes(now[i]) {
				w.reportLate(step.Key)
			}
		}
	}
	return nil
}

// dropUntouched removes the steps whose keys one read without values shows at their old revisions. That read may miss
// some, because the keys between them may be many, or forbidden to the user.
func (w *writer) dropUntouched(ctx context.Context, steps []Step) ([]Step, error) {
	if len(steps) <= pageKeysFirst {
		return steps, nil
	}
	slices.SortFunc(steps, func(a, b Step) int { return bytes.Compare(a.Key, b.Key) })
	request := &pb.RangeRequest{
		Key: steps[0].Key, RangeEnd: append(bytes.Clone(steps[len(steps)-1].Key), 0),
		KeysOnly: true, Limit: int64(2 * len(steps)),
	}
	response, err := w.cluster.call(ctx, "read keys", pb.NewKVClient(w.cluster.Conn).Range, request)
	if err != nil && !denied(err) {
		return nil, err
	}
	revisions := map[string]int64{}
	for _, kv := range response.GetKvs() {
		revisions[string(kv.GetKey())] = kv.GetModRevision()
	}
	return slices.DeleteFunc(steps, func(step Step) bool {
		revision, found := revisions[string(step.Key)]
		return found && revision == step.ModRevision
	}), nil
}
