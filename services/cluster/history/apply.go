package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/api"
)

const (
	// A plan up to wholeBytesMax is first tried as one transaction, because the cluster's limits are unknown.
	wholeBytesMax = 10 << 20
	// Otherwise a transaction stays below etcd's default limits, and shrinks if the cluster's are lower.
	txnOpsMax   = 128
	txnBytesMax = 512 << 10
)

// ErrNotAtomic is returned for a move with DeleteExtra that cannot be made whole in one transaction. Nothing has
// been written then. Such a move must never stop halfway, because a second run would take the keys that
// the first has moved for extra ones, and delete them.
var ErrNotAtomic = errors.New("a move that deletes extra keys must move all keys in one transaction")

// ApplyOptions are the settings of [Plan.Apply].
type ApplyOptions struct {
	// Skipped is called for each write that is not made, with the reason as its action. It is also called for each
	// key that the plan would have deleted or moved, had a client not created it after the plan was made, and for each
	// key that needed no write until a client changed it.
	Skipped func(Step)
	// Wrote, if set, is called after each transaction with the outcome so far.
	Wrote func(Outcome)
}

// Outcome is what [Plan.Apply] has done.
type Outcome struct {
	// Counts has the writes that are known to be made, and those that were skipped. It counts
	// a key as Unchanged if another client, such as a second undo, has made the same write, and as
	// Kept if another client has created it during an import with OnlyMissing.
	Counts Counts
	// Revisions are those of the acknowledged transactions, in ascending order.
	Revisions []int64
	// First and Last are the ends of Revisions, or 0.
	First, Last int64
	// Granted is the number of ended leases that were granted again, and Estimated the number of those
	// whose TTL was unknown and is now EstimatedTTL.
	Granted, Estimated int64
	// lastKey is a key that revision Last wrote.
	lastKey string
}

// Handled returns the number of planned writes that were made, skipped or found to be unnecessary.
func (o Outcome) Handled() int64 {
	return o.Counts.Writes() + o.Counts.Skips() + o.Counts[Unchanged] + o.Counts[Kept]
}

// Grouped reports whether the cluster lists the revisions of an outcome as one change. It is false
// after an error.
func (p *Plan) Grouped(ctx context.Context, o Outcome) bool {
	q := Query{Keys: api.Range{Key: o.lastKey}, Since: o.Last - 1, Until: o.Last, NeedsTimes: true}
	for change, err := range p.cluster.Changes(ctx, q) {
		return err == nil && change.Undo != nil && !change.Undo.GetIncomplete()
	}
	return false
}

// Apply makes the plan's writes, one transaction at a time so that other clients are not held up. The outcome
// is valid after an error too, although the last transaction may then have taken effect without being counted.
//
// It returns ErrNoMatch, wrapped, for a plan to which no key was added.
func (p *Plan) Apply(ctx context.Context, options ApplyOptions) (Outcome, error) {
	if p.compared == 0 {
		return Outcome{}, fmt.Errorf("%w the revision and the prefix", ErrNoMatch)
	}
	if p.transfer.atomic() && p.writeBytes > wholeBytesMax {
		return Outcome{}, ErrNotAtomic
	}
	w := &writer{
		plan: p, cluster: p.cluster, options: options, opsMax: txnOpsMax, task: silent{}, skipped: map[string]bool{},
	}
	bytesMax := txnBytesMax
	if p.writeBytes <= wholeBytesMax {
		w.opsMax, bytesMax = math.MaxInt, wholeBytesMax
	}
	left := p.Counts.Writes()
	if left > txnOpsMax {
		w.task = p.options.Progress("writing", left)
	}
	defer w.task.End()
	var batch []Step
	size := 0
	for step, err := range p.stored() {
		if err != nil {
			return w.outcome, err
		} else if !step.Action.Writes() {
			continue
		}
		// The last few writes join this batch, which is then split evenly; see descendingKeys.
		if len(batch) >= w.opsMax && left >= descendingKeys || size+step.bytes() > bytesMax {
			if err := w.write(ctx, batch); err != nil {
				return w.outcome, err
			}
			batch, size = batch[:0], 0
		}
		batch, size = append(batch, step), size+step.bytes()
		left -= int64(len(p.listed(step)))
	}
	err := w.write(ctx, batch)
	if err == nil {
		err = w.reportLateKeys(ctx)
	}
	return w.outcome, err
}

type writer struct {
	plan    *Plan
	cluster *Cluster
	options ApplyOptions
	task    Task
	outcome Outcome
	// skipped has the keys of the writes that were not made.
	skipped map[string]bool
	// opsMax is the most writes that the cluster may accept in a transaction.
	opsMax int
	// checked is set while the cluster is known to be the one that the plan has read.
	checked bool
}

// send makes one transaction. It reports whether it was sent more than once, in which case an earlier
// attempt may have taken effect.
func (w *writer) send(ctx context.Context, batch []Step) (_ *pb.TxnResponse, repeated bool, _ error) {
	handled := w.outcome.Handled()
	for _, step := range batch {
		handled += int64(len(w.plan.listed(step)))
	}
	more := handled < w.plan.Counts.Writes()
	txn, err := w.plan.request(batch, more)
	if err != nil {
		return nil, false, err
	}
	if w.plan.transfer != nil && w.outcome.Last == 0 && !more {
		slices.Reverse(txn.GetSuccess()) // this is the whole change, so it must not resemble an undo
	}
	attempts := 0
	attempt := func(ctx context.Context, txn *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
		if !w.checked {
			if _, err := w.cluster.head(ctx, api.Range{Key: string(batch[0].Key)}); err != nil {
				return nil, err
			}
		}
		attempts++
		response, err := pb.NewKVClient(w.cluster.Conn).Txn(ctx, txn)
		w.checked = err == nil
		return response, err
	}
	response, err := w.cluster.call(ctx, "write keys", attempt, txn)
	if response.GetSucceeded() {
		w.plan.label.EarlierParts++
	}
	return response, attempts > 1, err
}

// write makes the writes in one transaction, or in several if the cluster refuses that.
func (w *writer) write(ctx context.Context, batch []Step) error {
	const grantsMax = 3 // a short lease may end again before the transaction arrives
	for grants := 0; len(batch) > 0; {
		if len(batch) > w.opsMax {
			return w.writeInParts(ctx, batch, w.opsMax)
		}
		response, repeated, err := w.send(ctx, batch)
		switch tooLarge := errors.Is(err, rpctypes.ErrGRPCRequestTooLarge); {
		case response.GetSucceeded():
			w.wrote(response.GetHeader().GetRevision(), batch...)
			if w.options.Wrote != nil {
				w.options.Wrote(w.outcome)
			}
			return nil
		case err == nil:
			batch, err = w.dropChanged(ctx, batch, repeated)
			if err == nil && len(batch) > 0 && w.plan.transfer.atomic() {
				return ErrNotAtomic
			}
		case exceedsLimit(err) && w.plan.transfer.atomic():
			return ErrNotAtomic
		case errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) && grants < grantsMax:
			err, grants = w.grant(ctx, batch), grants+1
		case exceedsLimit(err) && len(batch) > txnOpsMax:
			err, w.opsMax = nil, txnOpsMax
		case tooLarge && len(batch) > 1:
			return w.writeInParts(ctx, batch, (len(batch)+1)/2)
		case tooLarge:
			w.skip(batch[0], SkipTooLarge)
			return nil
		case exceedsLimit(err) && len(batch) > 1:
			err, w.opsMax = nil, len(batch)/2
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeInParts splits a batch evenly into parts of at most size writes.
func (w *writer) writeInParts(ctx context.Context, batch []Step, size int) error {
	parts := (len(batch) + size - 1) / size
	for i := range parts {
		part := batch[i*len(batch)/parts : (i+1)*len(batch)/parts]
		if err := w.write(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

// holds reports whether a key is in the state that the step would give it.
func (s Step) holds(now *mvccpb.KeyValue) bool {
	return (now == nil) == (s.Action == Delete) && bytes.Equal(now.GetValue(), s.Value) && now.GetLease() == s.Lease
}

// dropChanged returns the steps whose keys have not changed since the plan was made. repeated is the
// result of send.
func (w *writer) dropChanged(ctx context.Context, batch []Step, repeated bool) (rest []Step, _ error) {
	var keys [][]byte
	for _, step := range batch {
		for _, half := range step.halves() {
			keys = append(keys, half.Key)
		}
	}
	now, err := w.cluster.Get(ctx, keys, 0)
	if err != nil {
		return nil, err
	}
	for _, step := range batch {
		untouched, done, revision := true, true, int64(0)
		for _, half := range step.halves() {
			untouched = untouched && now[0].GetModRevision() == half.ModRevision
			done = done && half.holds(now[0])
			revision = max(revision, now[0].GetModRevision())
			now = now[1:]
		}
		switch {
		case untouched:
			rest = append(rest, step)
		case done && repeated: // usually by an attempt whose response was lost
			w.wrote(revision, step)
		case done:
			w.omit(step, Unchanged)
		case w.plan.transfer != nil && w.plan.transfer.OnlyMissing:
			w.omit(step, Kept)
		default:
			w.skip(step, SkipConcurrent)
		}
	}
	return rest, nil
}

// grant grants those leases of a batch that have ended, with their old IDs.
func (w *writer) grant(ctx context.Context, batch []Step) error {
	done := map[int64]bool{0: true}
	for _, step := range allHalves(batch) {
		if done[step.Lease] {
			continue
		}
		done[step.Lease] = true
		request := &pb.LeaseGrantRequest{ID: step.Lease, TTL: cmp.Or(step.LeaseTTL, EstimatedTTL)}
		_, err := w.cluster.call(ctx, "grant a lease", pb.NewLeaseClient(w.cluster.Conn).LeaseGrant, request)
		if errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
			continue
		} else if err != nil {
			return err
		}
		if w.outcome.Granted++; step.LeaseTTL == 0 {
			w.outcome.Estimated++
		}
	}
	return nil
}

// wrote records writes that were made at a revision, which is 0 if it is unknown.
func (w *writer) wrote(revision int64, steps ...Step) {
	o := &w.outcome
	if revision > o.Last {
		o.lastKey = string(steps[0].Key)
	}
	if i, known := slices.BinarySearch(o.Revisions, revision); revision != 0 && !known {
		o.Revisions = slices.Insert(o.Revisions, i, revision)
		o.First, o.Last = o.Revisions[0], o.Revisions[len(o.Revisions)-1]
	}
	for _, step := range steps {
		for _, listed := range w.plan.listed(step) {
			o.Counts[listed.Action]++
			w.task.Add(1)
		}
	}
}

// omit records a write that has turned out to be unnecessary.
func (w *writer) omit(step Step, reason Action) {
	keys := int64(len(w.plan.listed(step)))
	w.outcome.Counts[reason] += keys
	w.task.Add(keys)
}

// skip records and reports a write that cannot be made.
func (w *writer) skip(step Step, reason Action) {
	w.omit(step, reason)
	for _, half := range step.halves() {
		w.skipped[string(half.Key)] = true
	}
	for _, listed := range w.plan.listed(step.skipped(reason)) {
		w.options.Skipped(listed)
	}
}
