package mvcc

import (
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Changes reads stored changes. Scan calls fn for each change in [from, to] in revision order and
// stops at fn's first error, which it returns. It must see at least the changes in the View's index
// (see the package comment). kv is valid only during the call; for a tombstone only its key is
// used.
type Changes interface {
	Scan(from, to Revision, fn func(rev Revision, tombstone bool, kv *mvccpb.KeyValue) error) error
}

// HistoryOptions selects the events that History returns.
type HistoryOptions struct {
	// Match is the set of keys whose events are wanted; nil means all keys.
	Match *Ranges
	// ScanMax limits the number of main revisions scanned in one call; 0 means no limit.
	ScanMax int64
}

// History calls fn for each revision in [from, to] that has matching events, passing those events
// in order. If fn returns false, History stops and that revision counts as not consumed. The slice
// is valid only during the call, but fn may retain the events.
//
// It returns the revision up to which fn has consumed all events. That is less than to if fn
// stopped or ScanMax was reached; the caller continues from there.
//
// History reads every stored change in the interval. View.Past is cheaper for a small set of keys.
//
// Event.Prev is set as in Effects, except for events at the compact revision, whose predecessors
// are compacted.
//
// It returns ErrGRPCCompacted if from is below the compact revision, ErrGRPCFutureRev if to is above
// the view's revision, a wrapped ErrBucketOrder if the scan finds a gap, and any error from src.
// Events are never omitted silently.
func (v *View) History(src Changes, from, to int64, opts HistoryOptions, fn func(rev int64, events []Event) bool) (reached int64, err error) {
	from = max(from, 1)
	if err := v.checkHistory(from, to); err != nil || from > to {
		return to, err
	}
	if opts.ScanMax > 0 {
		to = min(to, from+opts.ScanMax-1)
	}
	r := replay{v: v, opts: opts, fn: fn, seq: sequenceFrom(max(from, v.compact+1, 2))}
	err = src.Scan(Revision{Main: from}, Revision{Main: to, Sub: maxSub}, r.add)
	if err == nil {
		err = r.seq.end(to)
	}
	if err == nil {
		r.flush()
	}
	switch {
	case r.stopped > 0:
		return r.stopped - 1, nil
	case err != nil:
		return 0, err
	}
	return to, nil
}

func (v *View) checkHistory(from, to int64) error {
	switch {
	case from < v.compact:
		return rpctypes.ErrGRPCCompacted
	case to > v.rev:
		return rpctypes.ErrGRPCFutureRev
	}
	return nil
}

const maxSub = 1<<63 - 1

// replay turns stored changes into events, one main revision at a time.
type replay struct {
	v       *View
	opts    HistoryOptions
	fn      func(int64, []Event) bool
	seq     sequence // checks the changes above the compact revision for gaps
	events  []Event  // events of the current main revision
	stopped int64    // revision that fn rejected; 0 if none
}

// ended flushes the pending events if next starts a new main revision, and reports whether fn
// stopped.
func (r *replay) ended(next Revision) bool {
	return len(r.events) > 0 && r.events[0].Kv.ModRevision != next.Main && !r.flush()
}

// errStop aborts a scan after fn has returned false.
var errStop = errors.New("mvcc: the reader has stopped")

func (r *replay) add(rev Revision, tombstone bool, kv *mvccpb.KeyValue) error {
	if rev.Main <= r.v.compact && !r.v.left(r.v.lookup(kv.Key), rev) {
		return nil // compacted but not yet dropped
	}
	if r.ended(rev) {
		return errStop
	}
	if rev.Main > r.v.compact {
		if err := r.seq.add(rev); err != nil {
			return err
		}
	}
	if !r.match(kv.Key) {
		return nil
	}
	r.event(rev, tombstone, kept(kv))
	return nil
}

// kept returns a deep copy of a borrowed key-value. The key and value share one allocation.
func kept(kv *mvccpb.KeyValue) *mvccpb.KeyValue {
	data := append(append(make([]byte, 0, len(kv.Key)+len(kv.Value)), kv.Key...), kv.Value...)
	return &mvccpb.KeyValue{
		Key: data[:len(kv.Key):len(kv.Key)], Value: data[len(kv.Key):],
		CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease,
	}
}

// match reports whether events for key are wanted. An empty key marks a revision bump (see
// Loader.Add) and is not a change.
func (r *replay) match(key []byte) bool {
	return len(key) > 0 && (r.opts.Match == nil || r.opts.Match.Contain(key))
}

// event appends an event to those of the current main revision.
func (r *replay) event(rev Revision, tombstone bool, kv *mvccpb.KeyValue) {
	ev := Event{Type: mvccpb.Event_PUT, Kv: kv}
	if tombstone {
		ev = Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: kv.Key, ModRevision: rev.Main}}
	}
	if rev.Main > r.v.compact && !ev.creates() {
		h := r.v.lookup(kv.Key)
		if p, ok := h.at(rev.Main - 1); ok {
			ev.Prev = p.rev
		}
	}
	r.events = append(r.events, ev)
}

// flush passes the events of one main revision to fn and reports whether to continue.
func (r *replay) flush() bool {
	if len(r.events) == 0 {
		return true
	}
	rev := r.events[0].Kv.ModRevision
	if !r.fn(rev, r.events) {
		r.stopped = rev
	}
	r.events = r.events[:0]
	return r.stopped == 0
}
