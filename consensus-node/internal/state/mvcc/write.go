package mvcc

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// writer executes one write request. It updates the State's tree immediately and the State's
// revision in finish. It implements Values including the request's own writes, so that later
// operations of a Txn see them.
type writer struct {
	s    *State
	env  Env
	main int64
	eff  Effects
	ops  Ops
	// moved is set if the request changed the lease of a key that it had already written.
	moved bool
	// one backs the effects of a request with a single change, the common case, to avoid
	// allocations.
	one struct {
		write [1]Write
		event [1]Event
	}
}

// write starts a request. Requests run one at a time, so the writer is reused.
func (s *State) write(env Env) *writer {
	w := &s.writer
	*w = writer{s: s, env: env, main: s.rev + 1}
	w.eff.Writes, w.eff.Events = w.one.write[:0], w.one.event[:0]
	return w
}

// finish makes the changes the State's newest revision.
func (w *writer) finish() Effects {
	if w.moved {
		w.eff.Detach, w.eff.Attach = netMoves(w.eff.Detach, w.eff.Attach)
	}
	eff := w.eff
	w.env, w.eff = Env{}, Effects{} // do not let the long-lived State retain the inputs or results
	if len(eff.Writes) == 0 {
		return Effects{Ops: w.ops.request()}
	}
	eff.Ops = w.ops.request()
	eff.Revision = w.main
	w.s.rev = w.main
	w.s.view = nil
	return eff
}

// Value implements Values.
func (w *writer) Value(rev Revision) (*mvccpb.KeyValue, error) {
	if rev.Main == w.main {
		return w.eff.Writes[rev.Sub].KV, nil
	}
	return w.env.Values.Value(rev)
}

// snapshot returns the key space including the request's writes so far. As in etcd, the revision
// advances only with the first change.
func (w *writer) snapshot() snapshot {
	now := w.s.snapshot
	if len(w.eff.Writes) > 0 {
		now.rev = w.main
	}
	return now
}

func (w *writer) nextRevision() Revision {
	return Revision{Main: w.main, Sub: int64(len(w.eff.Writes))}
}

// put stores a key-value that has passed checkPut. With SkipReads the response is nil.
func (w *writer) put(req *pb.PutRequest) (*pb.PutResponse, error) {
	w.ops.Puts++
	w.ops.PutBytes += len(req.Key) + len(req.Value)
	if req.PrevKv || req.IgnoreValue || req.IgnoreLease {
		w.ops.Ranges++
	}
	prev, err := w.replaced(req)
	if err != nil {
		return nil, err
	}
	kv := &mvccpb.KeyValue{
		Key: req.Key, Value: req.Value, Lease: req.Lease,
		CreateRevision: w.main, ModRevision: w.main, Version: 1,
	}
	if req.IgnoreValue {
		kv.Value = prev.GetValue()
	}
	w.s.tree.update(nocopy.String(req.Key), func(h history) history {
		if !h.last.tombstone() {
			kv.CreateRevision, kv.Version = h.last.create, h.last.version+1
			if req.IgnoreLease {
				kv.Lease = h.lease
			}
		}
		return w.add(Write{Rev: w.nextRevision(), KV: kv}, &h, prev)
	})
	if w.env.SkipReads {
		return nil, nil
	}
	out := &struct { // one allocation for both
		resp   pb.PutResponse
		header pb.ResponseHeader
	}{}
	out.header.Revision = w.main
	out.resp.Header = &out.header
	if req.PrevKv {
		out.resp.PrevKv = prev
	}
	return &out.resp, nil
}

// replaced returns the key-value that a put replaces, if there is one and the request needs it.
func (w *writer) replaced(req *pb.PutRequest) (*mvccpb.KeyValue, error) {
	if req.IgnoreValue || (req.PrevKv && !w.env.SkipReads) {
		if last := w.s.lookup(req.Key).last; !last.tombstone() {
			return load(w, last.rev)
		}
	}
	return nil, nil
}

// add adds a change to the effects. It returns h, the key's history, with that change, for the index.
func (w *writer) add(write Write, h *history, prev *mvccpb.KeyValue) history {
	kv := write.KeyValue()
	ev := Event{Type: mvccpb.Event_PUT, Kv: kv}
	if write.Tombstone {
		ev = Event{Type: mvccpb.Event_DELETE}
	}
	w.event(ev, h, prev)
	w.moveLease(h, kv.Key, kv.Lease)
	w.eff.Writes = append(w.eff.Writes, write)
	return h.next(record{rev: write.Rev, create: kv.CreateRevision, version: kv.Version}, kv.Lease)
}

// deleteRange deletes a range. It loads the previous key-values before it changes anything.
func (w *writer) deleteRange(req *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	w.ops.Deletes++
	if req.PrevKv {
		w.ops.Ranges++
	}
	var doomed []string
	span{req.Key, req.RangeEnd}.each(&w.s.tree, func(key string, h history) bool {
		if !h.last.tombstone() {
			doomed = append(doomed, key)
		}
		return true
	})
	resp := &pb.DeleteRangeResponse{Deleted: int64(len(doomed))}
	if req.PrevKv && !w.env.SkipReads {
		resp.PrevKvs = make([]*mvccpb.KeyValue, len(doomed))
		for i, key := range doomed {
			_, h := w.s.tree.get(key)
			kv, err := load(w, h.last.rev)
			if err != nil {
				return nil, err
			}
			resp.PrevKvs[i] = kv
		}
	}
	w.reserve(len(doomed))
	first := len(w.eff.Writes)
	w.s.tree.updateEach(doomed, func(key string, h history) history {
		var prev *mvccpb.KeyValue
		if resp.PrevKvs != nil {
			prev = resp.PrevKvs[len(w.eff.Writes)-first]
		}
		if h.lease != 0 {
			w.moveLease(&h, []byte(key), 0)
		}
		return w.remove(key, &h, prev)
	})
	resp.Header = &pb.ResponseHeader{Revision: w.snapshot().rev}
	return resp, nil
}

// reserve allocates the effects of n more changes at once.
func (w *writer) reserve(n int) {
	w.eff.Writes = slices.Grow(w.eff.Writes, n)
	w.eff.Events = slices.Grow(w.eff.Events, n)
}

// remove adds the deletion of an existing key to the effects. It returns h with the tombstone, for the index.
func (w *writer) remove(key string, h *history, prev *mvccpb.KeyValue) history {
	rev := w.nextRevision()
	w.event(Event{Type: mvccpb.Event_DELETE}, h, prev)
	w.eff.Writes = append(w.eff.Writes, Write{Rev: rev, Tombstone: true, Key: key})
	return h.next(record{rev: rev}, 0)
}

// event appends ev, linked to the key's state before this main revision. prev is the most recent
// key-value, if loaded, and is ignored if this request wrote it.
func (w *writer) event(ev Event, h *history, prev *mvccpb.KeyValue) {
	if ev.creates() {
		prev = nil
	} else if r, ok := h.at(w.main - 1); ok {
		ev.Prev = r.rev
	}
	if prev != nil && prev.ModRevision < w.main {
		ev.PrevKv = prev
	}
	w.eff.Events = append(w.eff.Events, ev)
}

// moveLease records that key moves from its current lease to the lease to; 0 means no lease.
func (w *writer) moveLease(h *history, key []byte, to int64) {
	from := h.lease
	if from == to {
		return
	}
	w.moved = w.moved || h.last.rev.Main == w.main
	if from != 0 {
		w.eff.Detach = append(w.eff.Detach, LeaseKey{from, key})
	}
	if to != 0 {
		w.eff.Attach = append(w.eff.Attach, LeaseKey{to, key})
	}
}

// netMoves removes the attachments and detachments that cancel out. It uses a map because one
// request may move a hundred thousand keys.
func netMoves(detach, attach []LeaseKey) (detached, attached []LeaseKey) {
	type move struct {
		id  int64
		key string
	}
	net := make(map[move]int, len(attach)) // net effect: 1 for attached, -1 for detached
	for _, l := range attach {
		net[move{l.ID, nocopy.String(l.Key)}]++
	}
	for _, l := range detach {
		net[move{l.ID, nocopy.String(l.Key)}]--
	}
	last := func(list []LeaseKey, want int) []LeaseKey {
		from := len(list)
		for _, l := range slices.Backward(list) {
			if m := (move{l.ID, nocopy.String(l.Key)}); net[m] == want {
				net[m] = 0
				from--
				list[from] = l
			}
		}
		return list[from:]
	}
	return last(detach, -1), last(attach, 1)
}
