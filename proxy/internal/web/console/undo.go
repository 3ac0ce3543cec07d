package console

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

const (
	// A transaction stays below the default limits of a cluster, and is split if those are lower.
	txnWritesMax = 128
	txnBytesMax  = 512 << 10
	// skippedMax limits the skipped keys that a report names.
	skippedMax = 1000
	// batchesPerReport is how often an undo reports its progress.
	batchesPerReport = 64
)

// Why an undo skips a key.
const (
	changedLater  = "changed later"
	otherLease    = "has another lease now"
	valueTooLarge = "too large for --max-request-bytes"
)

// undoReport says what an undo has done so far or, in a preview, what it would do.
type undoReport struct {
	// Restored keys get their earlier value, and Deleted ones did not exist before. Leased counts the restored keys
	// that have a lease. Unchanged keys already are as they were.
	Restored  int `json:"restored"`
	Deleted   int `json:"deleted"`
	Leased    int `json:"leased"`
	Unchanged int `json:"unchanged"`
	Skipped   int `json:"skipped"`
	// The first of the skipped keys and, in a preview, of the changes. Only the last report has them.
	SkippedKeys []skippedKey `json:"skippedKeys,omitempty"`
	Changes     []comparison `json:"changes,omitempty"`
	// The last report has Done, or the Error that stopped the undo.
	Done  bool   `json:"done,omitempty"`
	Error string `json:"error,omitempty"`
}

type skippedKey struct {
	Key    shown  `json:"key"`
	Reason string `json:"reason"`
}

// undoer reverts one revision, a batch of keys at a time. It never overwrites a later change, so it can be repeated.
type undoer struct {
	console
	revision        int64
	preview, reveal bool

	report       undoReport
	skippedKeys  []skippedKey
	changes      []comparison
	pending      []write
	pendingBytes int
}

// undo reverts what a revision did to the readable keys of a prefix; a GET only previews that. It streams an undoReport
// as a JSON line now and then, and stops when the browser leaves.
func (c console) undo(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(c.AsClient(r.Context(), r))
	defer cancel()
	stalled := time.AfterFunc(requestTimeout, cancel)
	defer stalled.Stop()
	revision, parts, err := c.revisionParameters(ctx, r)
	if err != nil {
		writeError(w, err)
		return
	}
	u := &undoer{console: c, revision: revision, preview: r.Method != http.MethodPost, reveal: r.URL.Query().Has("reveal")}
	batches := 0
	for keys, failed := range c.changedKeys(ctx, revision, parts) {
		if err = failed; err == nil {
			err = u.add(ctx, keys)
		}
		if err != nil {
			break
		}
		stalled.Reset(requestTimeout)
		if batches++; batches%batchesPerReport == 0 {
			_ = writeJSON(w, u.report) // ctx ends if the browser has gone
		}
	}
	if err == nil {
		err = u.flush(ctx)
	}
	if err != nil && ctx.Err() != nil {
		err = status.Errorf(codes.DeadlineExceeded, "the cluster has not answered for %v", requestTimeout)
	}
	u.report.SkippedKeys, u.report.Changes = u.skippedKeys, u.changes
	u.report.Done, u.report.Error = err == nil, status.Convert(err).Message()
	_ = writeJSON(w, u.report) // fails only if the browser has gone
}

// add decides what to do with keys that the revision changed, and queues their writes.
func (u *undoer) add(ctx context.Context, keys [][]byte) error {
	before, now, err := u.readTwice(ctx, keys, u.revision-1, current)
	if err != nil {
		return err
	}
	touched, err := u.changedSince(ctx, slices.MinFunc(keys, bytes.Compare), slices.MaxFunc(keys, bytes.Compare))
	for i := 0; i < len(keys) && err == nil; i++ {
		err = u.addKey(ctx, keys[i], before[i], now[i], touched)
	}
	return err
}

// addKey is add for one key. touched is false if no key of its batch has changed since the revision.
func (u *undoer) addKey(ctx context.Context, key []byte, before, now *mvccpb.KeyValue, touched bool) (err error) {
	if (before == nil) == (now == nil) && bytes.Equal(before.GetValue(), now.GetValue()) && before.GetLease() == now.GetLease() {
		u.report.Unchanged++
		return nil
	}
	later := now.GetModRevision() > u.revision
	if now == nil && touched { // only the history shows which revision deleted it last
		if later, err = u.changedSince(ctx, key, key); err != nil {
			return err
		}
	}
	switch {
	case later:
		u.skip(key, changedLater)
	case leasesDiffer(before, now):
		u.skip(key, otherLease)
	case u.preview:
		u.count(write{to: before})
		if len(u.changes) < keysPerBatch {
			u.changes = append(u.changes, compare(key, now, before, u.reveal))
		}
	default:
		size := 2*len(key) + len(before.GetValue())
		if len(u.pending) == txnWritesMax || u.pendingBytes+size > txnBytesMax {
			err = u.flush(ctx)
		}
		u.pending, u.pendingBytes = append(u.pending, write{key: key, modRevision: now.GetModRevision(), to: before}), u.pendingBytes+size
	}
	return err
}

// changedSince reports whether a key from first to last has changed after the revision.
func (u *undoer) changedSince(ctx context.Context, first, last []byte) (bool, error) {
	listed, err := u.listChanges(ctx, &historyv1.ListChangesRequest{Key: first, RangeEnd: append(slices.Clip(last), 0), MinRevision: u.revision + 1, Limit: 1})
	if listed.GetCompactRevision() > u.revision {
		return false, errCompacted
	}
	return len(listed.GetChanges()) > 0, err
}

func (u *undoer) flush(ctx context.Context) error {
	writes := u.pending
	if u.pending, u.pendingBytes = nil, 0; len(writes) == 0 {
		return nil
	}
	return u.apply(ctx, writes)
}

// apply commits writes. If they are too many or a key has just changed, it commits each half by itself.
func (u *undoer) apply(ctx context.Context, writes []write) error {
	switch committed, err := u.commit(ctx, writes...); {
	case committed:
		u.count(writes...)
	case err != nil && !tooLarge(err):
		return err
	case len(writes) > 1:
		if err := u.apply(ctx, writes[:len(writes)/2]); err != nil {
			return err
		}
		return u.apply(ctx, writes[len(writes)/2:])
	case err != nil:
		u.skip(writes[0].key, valueTooLarge)
	default:
		u.skip(writes[0].key, changedLater)
	}
	return nil
}

func (u *undoer) count(writes ...write) {
	for _, w := range writes {
		if w.to == nil {
			u.report.Deleted++
		} else if u.report.Restored++; w.to.GetLease() != 0 {
			u.report.Leased++
		}
	}
}

func (u *undoer) skip(key []byte, reason string) {
	if u.report.Skipped++; len(u.skippedKeys) < skippedMax {
		u.skippedKeys = append(u.skippedKeys, skippedKey{Key: showKey(key), Reason: reason})
	}
}
