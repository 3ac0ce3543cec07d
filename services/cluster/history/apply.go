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
	"google.golang.org/protobuf/proto"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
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
	// Skipped is called for each write that is not made, with the reason as its action.
	Skipped func(Step)
	// Wrote, if set, is called after each transaction with the outcome so far.
	Wrote func(Outcome)
	// PutLargestAlone sends a value that fits into a request, but not into a transaction, as a plain put.
	// That put overwrites a concurrent change.
	PutLargestAlone bool
}

// Outcome is what [Plan.Apply] has done.
type Outcome struct {
	// Counts has the writes that are known to be made, and those that were skipped. It counts
	// a key as Unchanged if another client, such as a second undo, has made the same write.
	Counts Counts
	// First and Last are the revisions of the first and last acknowledged transaction, or 0.
	First, Last int64
	// Granted is the number of ended leases that were granted again, and Estimated the number of those
	// whose TTL was unknown and is now EstimatedTTL.
	Granted, Estimated int64
	// lastKey is a key that revision Last wrote.
	lastKey string
}

// Handled returns the number of planned writes that were made, skipped or found to be unnecessary.
func (o Outcome) Handled() int64 { return o.Counts.Writes() + o.Counts.Skips() + o.Counts[Unchanged] }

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
	w := &writer{cluster: p.cluster, options: options, opsMax: txnOpsMax, task: silent{}, planned: p.Counts.Writes()}
	w.transfer = p.transfer
	if w.transfer.atomic() && p.writeBytes > wholeBytesMax {
		return Outcome{}, ErrNotAtomic
	}
	if p.label.GetReverts() != 0 || p.label.GetReturnsTo() != 0 || p.transfer != nil {
		w.label = p.label
		w.label.Progress.SkippedLeased = p.Counts[SkipLeased] > 0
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
	for step, err := range p.Steps() {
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
		left--
	}
	err := w.write(ctx, batch)
	return w.outcome, err
}

type writer struct {
	cluster *Cluster
	options ApplyOptions
	task    Task
	outcome Outcome
	// planned is the number of writes in the plan.
	planned int64
	// opsMax is the most writes that the cluster may accept in a transaction.
	opsMax int
	// label is nil unless the plan is an undo or a transfer.
	label    *historyv1.UndoLabel
	transfer *Transfer
	// checked is set while the cluster is known to be the one that the plan has read.
	checked bool
}

// send makes one transaction. It reports whether it was sent more than once, in which case an earlier
// attempt may have taken effect.
func (w *writer) send(ctx context.Context, batch []Step) (_ *pb.TxnResponse, repeated bool, _ error) {
	txn, more := transaction(batch), w.outcome.Handled()+int64(len(batch)) < w.planned
	if w.transfer != nil && w.outcome.Last == 0 && !more {
		slices.Reverse(txn.GetSuccess()) // this is the whole change, so it must not resemble an undo
	}
	if w.label != nil {
		w.label.Progress.More = more
		if !w.cluster.holdfast { // the endpoint may be etcd's grpc-proxy in front of Holdfast
			txn.Failure = []*pb.RequestOp{api.UndoLabelOp(batch[0].Key, w.label)}
		}
	}
	label, err := proto.Marshal(&historyv1.TxnLabel{Undo: w.label})
	if err != nil {
		return nil, false, err
	}
	txn.ProtoReflect().SetUnknown(label)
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
	if response.GetSucceeded() && w.label != nil {
		w.label.EarlierParts++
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
			if err == nil && len(batch) > 0 && w.transfer.atomic() {
				return ErrNotAtomic
			}
		case exceedsLimit(err) && w.transfer.atomic():
			return ErrNotAtomic
		case errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) && grants < grantsMax:
			err, grants = w.grant(ctx, batch), grants+1
		case exceedsLimit(err) && len(batch) > txnOpsMax:
			err, w.opsMax = nil, txnOpsMax
		case tooLarge && len(batch) > 1:
			return w.writeInParts(ctx, batch, (len(batch)+1)/2)
		case tooLarge:
			return w.writeLargest(ctx, batch[0])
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

// transaction returns a request that makes all of the writes if none of their keys has changed. That also makes
// it safe to repeat. The keys are in descending order; see [Part.ResemblesUndo].
func transaction(batch []Step) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	writes := slices.Clone(batch)
	for _, step := range batch {
		if step.From != nil {
			writes = append(writes, Step{Action: Delete, Key: step.From, ModRevision: step.FromRevision})
		}
	}
	slices.SortFunc(writes, func(a, b Step) int { return bytes.Compare(b.Key, a.Key) })
	for _, step := range writes {
		txn.Compare = append(txn.Compare, &pb.Compare{
			Key: step.Key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_ModRevision{ModRevision: step.ModRevision},
		})
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: step.put()}}
		if step.Action == Delete {
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: step.Key}}
		}
		txn.Success = append(txn.Success, op)
	}
	return txn
}

func (s Step) put() *pb.PutRequest { return &pb.PutRequest{Key: s.Key, Value: s.Value, Lease: s.Lease} }

// holds reports whether a key is in the state that the step would give it.
func (s Step) holds(now *mvccpb.KeyValue) bool {
	return (now == nil) == (s.Action == Delete) && bytes.Equal(now.GetValue(), s.Value) && now.GetLease() == s.Lease
}

// dropChanged returns the steps whose keys have not changed since the plan was made. repeated is the
// result of send.
func (w *writer) dropChanged(ctx context.Context, batch []Step, repeated bool) (rest []Step, _ error) {
	keys := make([][]byte, len(batch))
	for i, step := range batch {
		keys[i] = step.Key
		if step.From != nil {
			keys = append(keys, step.From)
		}
	}
	now, err := w.cluster.Get(ctx, keys, 0)
	if err != nil {
		return nil, err
	}
	sources := now[len(batch):]
	for i, step := range batch {
		var source *mvccpb.KeyValue
		if step.From != nil {
			source, sources = sources[0], sources[1:]
		}
		switch {
		case now[i].GetModRevision() == step.ModRevision && source.GetModRevision() == step.FromRevision:
			rest = append(rest, step)
		case source != nil:
			w.skip(step, SkipConcurrent)
		case step.holds(now[i]) && repeated: // usually by an attempt whose response was lost
			w.wrote(now[i].GetModRevision(), step)
		case step.holds(now[i]):
			w.outcome.Counts[Unchanged]++
			w.task.Add(1)
		default:
			w.skip(step, SkipConcurrent)
		}
	}
	return rest, nil
}

// writeLargest handles a write that is too large for a transaction of its own.
func (w *writer) writeLargest(ctx context.Context, step Step) error {
	if !w.options.PutLargestAlone || step.Action == Delete {
		w.skip(step, SkipTooLarge)
		return nil
	}
	rest, err := w.dropChanged(ctx, []Step{step}, false)
	if err != nil || len(rest) == 0 {
		return err
	}
	if err := w.grant(ctx, rest); err != nil {
		return err
	}
	response, err := w.cluster.call(ctx, "write keys", pb.NewKVClient(w.cluster.Conn).Put, step.put())
	if exceedsLimit(err) {
		w.skip(step, SkipTooLarge)
		return nil
	} else if err == nil {
		w.wrote(response.GetHeader().GetRevision(), step)
	}
	return err
}

// grant grants those leases of a batch that have ended, with their old IDs.
func (w *writer) grant(ctx context.Context, batch []Step) error {
	done := map[int64]bool{0: true}
	for _, step := range batch {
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
	if revision > w.outcome.Last {
		w.outcome.lastKey = string(steps[0].Key)
	}
	if revision != 0 {
		w.outcome.First, w.outcome.Last = min(cmp.Or(w.outcome.First, revision), revision), max(w.outcome.Last, revision)
	}
	for _, step := range steps {
		w.outcome.Counts[step.Action]++
	}
	w.task.Add(int64(len(steps)))
}

func (w *writer) skip(step Step, reason Action) {
	step.Action = reason
	w.outcome.Counts[reason]++
	w.options.Skipped(step)
	w.task.Add(1)
}
