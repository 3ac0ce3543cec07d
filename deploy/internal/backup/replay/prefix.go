package replay

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/deploy/internal/progress"
)

// PutBack describes how to put a prefix back into a running cluster.
type PutBack struct {
	Client *connect.Client
	// Prefix and To must not be empty. The keys are written with To in place of Prefix, and without their leases if
	// the two differ.
	Prefix, To []byte
	// DeleteExtra deletes the keys under To that did not exist at the restored revision.
	DeleteExtra bool
	// Confirm is called before DeleteExtra is applied to another cluster than the backup's. Its error ends PutBack.
	Confirm func(backup, cluster uint64, extra int) error
	// DryRun, if set, receives a line for each write, and the cluster is not changed.
	DryRun io.Writer
	// TempDir holds the restored database; empty means the system's directory.
	TempDir string
}

// Counts are numbers of keys under the prefix.
type Counts struct {
	// Written counts the keys that were missing or different in the cluster, and Extra those in the cluster
	// that did not exist at the restored revision.
	Written, Unchanged, Extra int
	// Skipped had a lease at the target and have another one now.
	Skipped int
}

// PutBack writes the keys that a prefix had at the target, with their values and leases, as new
// revisions. It is not atomic, and it is safe to repeat. It keeps the prefix's keys in memory.
func (r *Replayer) PutBack(ctx context.Context, t Target, plan PutBack) (result Result, counts Counts, err error) {
	file, err := os.CreateTemp(plan.TempDir, "holdfast-restore-*.tmp")
	if err != nil {
		return result, counts, err
	}
	defer func() { _, _ = file.Close(), os.Remove(file.Name()) }() // a temporary file
	if result, err = r.build(ctx, t, file); err != nil {
		return result, counts, err
	}
	w := &prefixWriter{plan: plan, logger: r.Logger, kv: pb.NewKVClient(plan.Client), source: result.ClusterID, leases: result.Leases, opsMax: txnOpsMax}
	err = follow.ViewDatabase(file.Name(), func(tx *bbolt.Tx) error {
		w.rows = follow.RevisionsOf(tx)
		if err := w.index(); err != nil {
			return err
		}
		task := r.Reporter.Start("putting keys back", progress.Keys, int64(len(w.wanted)))
		defer task.End()
		return w.run(ctx, task)
	})
	return result, w.counts, err
}

// A transaction stays below etcd's default limits, and shrinks if the cluster's are lower.
const (
	txnOpsMax   = 128
	txnBytesMax = 512 << 10
)

type prefixWriter struct {
	plan   PutBack
	logger *slog.Logger
	kv     pb.KVClient
	rows   *follow.Revisions
	// wanted maps the keys that are left to write to their rows.
	wanted map[string][]byte
	// leases holds the TTL of each lease at the restored revision.
	leases map[int64]int64
	// source is the ID of the cluster that was backed up.
	source uint64
	counts Counts
	// refused names the keys that the cluster has refused as too large.
	refused []string

	ops           []*pb.RequestOp
	bytes, opsMax int
}

func (w *prefixWriter) index() error {
	w.wanted = map[string][]byte{}
	return w.rows.ForEach(func(row, value []byte) error {
		event, err := w.rows.Event(row, value)
		switch rest, ok := bytes.CutPrefix(event.GetKv().GetKey(), w.plan.Prefix); {
		case !ok:
		case event.GetType() == mvccpb.Event_DELETE:
			delete(w.wanted, string(w.plan.To)+string(rest))
		default:
			w.wanted[string(w.plan.To)+string(rest)] = row
		}
		return err
	})
}

func (w *prefixWriter) stored(key string) (*mvccpb.KeyValue, error) {
	row := w.wanted[key]
	event, err := w.rows.Event(row, w.rows.Get(row))
	if err == nil && !bytes.Equal(w.plan.To, w.plan.Prefix) {
		event.Kv.Key, event.Kv.Lease = []byte(key), 0
	}
	return event.GetKv(), err
}

// run compares the cluster with the backup before it writes anything.
func (w *prefixWriter) run(ctx context.Context, task *progress.Task) error {
	extra, err := w.compare(ctx, task)
	if w.counts.Written, w.counts.Extra = len(w.wanted), len(extra); err != nil {
		return err
	}
	if !w.plan.DeleteExtra {
		extra = nil
	}
	if w.plan.DryRun != nil {
		return w.describe(extra)
	}
	if err := w.confirm(ctx, len(extra)); err != nil {
		return err
	}
	return w.write(ctx, extra, task)
}

func (w *prefixWriter) describe(deleted [][]byte) error {
	out := bufio.NewWriter(w.plan.DryRun)
	for _, key := range slices.Sorted(maps.Keys(w.wanted)) {
		fmt.Fprintf(out, "put %q\n", key)
	}
	for _, key := range deleted {
		fmt.Fprintf(out, "delete %q\n", key)
	}
	return out.Flush()
}

// confirm calls PutBack.Confirm if keys of another cluster are about to be deleted.
func (w *prefixWriter) confirm(ctx context.Context, deleted int) error {
	if deleted == 0 {
		return nil
	}
	response, err := connect.Call(ctx, w.logger, "read keys", w.kv.Range, &pb.RangeRequest{Key: w.plan.To, CountOnly: true})
	if id := response.GetHeader().GetClusterId(); err == nil && id != w.source {
		return w.plan.Confirm(w.source, id, deleted)
	}
	return err
}

// compare removes the keys that need no write from w.wanted, and returns those that only the cluster has.
func (w *prefixWriter) compare(ctx context.Context, task *progress.Task) (extra [][]byte, err error) {
	err = scan(ctx, w.logger, w.kv, w.plan.To, 0, func(live *mvccpb.KeyValue) error {
		key := string(live.GetKey())
		if w.wanted[key] == nil {
			extra = append(extra, live.GetKey())
			return nil
		}
		kv, err := w.stored(key)
		switch {
		case kv.GetLease() != 0 && live.GetLease() != 0 && kv.GetLease() != live.GetLease():
			// A client has registered the key again and no longer renews the old lease. That lease may
			// still exist: it has not expired yet, or an earlier run has granted it again.
			w.counts.Skipped++
		case bytes.Equal(kv.GetValue(), live.GetValue()) && kv.GetLease() == live.GetLease():
			w.counts.Unchanged++
		default:
			return err
		}
		delete(w.wanted, key)
		task.Add(1)
		return err
	})
	return extra, err
}

func (w *prefixWriter) write(ctx context.Context, deleted [][]byte, task *progress.Task) error {
	for _, key := range slices.Sorted(maps.Keys(w.wanted)) {
		if err := w.put(ctx, key); err != nil {
			return err
		}
		task.Add(1)
	}
	for _, key := range deleted {
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
		if err := w.add(ctx, op, len(key)); err != nil {
			return err
		}
	}
	if err := w.commit(ctx); err != nil || len(w.refused) == 0 {
		return err
	}
	return fmt.Errorf("the other keys were restored, but these are too large for the cluster's --max-request-bytes: %q", w.refused)
}

func (w *prefixWriter) put(ctx context.Context, key string) error {
	kv, err := w.stored(key)
	if err != nil {
		return err
	}
	put := &pb.PutRequest{Key: kv.GetKey(), Value: kv.GetValue(), Lease: kv.GetLease()}
	return w.add(ctx, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}, len(key)+len(kv.GetValue()))
}

func (w *prefixWriter) add(ctx context.Context, op *pb.RequestOp, size int) error {
	if len(w.ops) >= w.opsMax || w.bytes+size > txnBytesMax {
		if err := w.commit(ctx); err != nil {
			return err
		}
	}
	w.ops, w.bytes = append(w.ops, op), w.bytes+size
	return nil
}

// commit sends the collected operations.
func (w *prefixWriter) commit(ctx context.Context) error {
	for granted := false; len(w.ops) > 0; {
		batch := w.ops[:min(len(w.ops), w.opsMax)]
		err := w.send(ctx, batch)
		// gRPC refuses a request that is much too large before the cluster does.
		tooLarge := errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) || strings.Contains(status.Convert(err).Message(), "larger than max")
		switch {
		case err == nil:
			w.ops, granted = w.ops[len(batch):], false
		case errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) && !granted:
			err, granted = w.grant(ctx, batch), true
		case (errors.Is(err, rpctypes.ErrGRPCTooManyOps) || tooLarge) && len(batch) > 1:
			err, w.opsMax = nil, len(batch)/2
		case tooLarge && batch[0].GetRequestPut() != nil:
			err, w.ops, w.refused = nil, w.ops[1:], append(w.refused, string(batch[0].GetRequestPut().GetKey()))
		}
		if err != nil {
			return fmt.Errorf("the prefix may be partly restored; run the command again after fixing this: %w", err)
		}
	}
	w.bytes = 0
	return nil
}

// send writes a batch. A single put goes alone, because a transaction around it could exceed the request limit.
func (w *prefixWriter) send(ctx context.Context, batch []*pb.RequestOp) (err error) {
	if put := batch[0].GetRequestPut(); len(batch) == 1 && put != nil {
		_, err = connect.Call(ctx, w.logger, "write keys", w.kv.Put, put)
	} else {
		_, err = connect.Call(ctx, w.logger, "write keys", w.kv.Txn, &pb.TxnRequest{Success: batch})
	}
	return err
}

// grant grants those leases of a batch that have ended, with their old IDs and TTLs.
func (w *prefixWriter) grant(ctx context.Context, batch []*pb.RequestOp) error {
	done := map[int64]bool{0: true}
	for _, op := range batch {
		if id := op.GetRequestPut().GetLease(); !done[id] {
			done[id] = true
			_, err := connect.Call(ctx, w.logger, "grant a lease", pb.NewLeaseClient(w.plan.Client).LeaseGrant, &pb.LeaseGrantRequest{ID: id, TTL: w.leases[id]})
			if err != nil && !errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
				return err
			}
		}
	}
	return nil
}

// scan visits the keys with a prefix, which may be empty, at a revision, or at the current one for 0.
func scan(ctx context.Context, logger *slog.Logger, kv pb.KVClient, prefix []byte, revision int64, visit func(*mvccpb.KeyValue) error) error {
	const pageKeys = 256
	request := &pb.RangeRequest{Key: prefix, RangeEnd: prefixEnd(prefix), Limit: pageKeys, Revision: revision}
	if len(prefix) == 0 {
		request.Key = []byte{0}
	}
	for {
		page, err := connect.Call(ctx, logger, "read keys", kv.Range, request)
		if err != nil {
			return err
		}
		for _, live := range page.GetKvs() {
			if err := visit(live); err != nil {
				return err
			}
			request.Key = append(bytes.Clone(live.GetKey()), 0)
		}
		if !page.GetMore() {
			return nil
		}
	}
}

// prefixEnd returns the range end that selects the keys with a prefix.
func prefixEnd(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b != 0xff {
			return append(bytes.Clone(prefix[:i]), b+1)
		}
	}
	return []byte{0}
}
