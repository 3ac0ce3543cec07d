package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Resolved holds the operations after unknown outcomes have been resolved.
type Resolved struct {
	// Ops are the operations that took effect: acknowledged ones, those of unknown outcome that
	// appear in the history, and ends of leases. Serializable reads are excluded.
	Ops []Resolution
	// Expired are the changes that ended a lease.
	Expired []*Change
	owner   map[int64]int // revision to index in Ops
}

// Resolution is an operation that took effect.
type Resolution struct {
	Op
	// Change is the operation's effect, or nil if it changed nothing.
	Change *Change
	// Guessed is true if no response was received and only the revision is known.
	Guessed bool
}

// resolver holds the state of Resolve.
type resolver struct {
	j      *Joined
	values map[string]int64 // each value's revision
	leases map[int64]*Lease
	out    Resolved
	f      findings
	lost   []*Op // deletes of unknown outcome
}

// Resolve finds the cause of each revision. It reports writes that were acknowledged but are
// missing, were applied twice, were applied although rejected, or were never requested.
func Resolve(ops []Op, leases []*Lease, j *Joined) (*Resolved, []Violation) {
	r := &resolver{j: j, leases: map[int64]*Lease{}, values: map[string]int64{}, out: Resolved{owner: map[int64]int{}}, f: findings{check: "cause"}}
	for _, l := range leases {
		r.leases[l.ID] = l
	}
	r.indexValues()
	for i := range ops {
		r.take(&ops[i])
	}
	r.unowned()
	return &r.out, r.f.all
}

// indexValues finds each value's revision. A value that appears twice means that its request was
// applied twice.
func (r *resolver) indexValues() {
	for _, c := range r.j.changes {
		for _, e := range c.Events {
			if e.Deleted {
				continue
			}
			if before, again := r.values[e.Value]; again {
				r.f.add("carried out twice: the value %q was put at %d and at %d", brief(e.Value), before, c.Revision)
			}
			r.values[e.Value] = c.Revision
		}
	}
}

// found returns the revision at which one of the request's values was put.
func (r *resolver) found(q *Request) (int64, bool) {
	for _, value := range q.values() {
		if revision, ok := r.values[value]; ok {
			return revision, true
		}
	}
	return 0, false
}

func (r *resolver) take(op *Op) {
	revision, found := r.found(&op.Request)
	switch {
	case op.Outcome == NotDone && found:
		r.f.add("refused, but done at %d: %v", revision, op)
	case op.Outcome == NotDone:
	case op.Outcome == Unknown && !op.Request.Writes():
	case op.Outcome == Unknown && found:
		guessed := *op
		guessed.Response = Response{Revision: revision}
		r.own(revision, Resolution{Op: guessed, Guessed: true}, never)
	case op.Outcome == Unknown:
		if len(op.Request.values()) == 0 {
			r.lost = append(r.lost, op)
		}
	case op.Request.Serializable:
	case changed(op):
		r.own(op.Response.Revision, Resolution{Op: *op}, op.Return)
	default:
		if found {
			r.f.add("answered that it changed nothing, but done at %d: %v", revision, op)
		}
		r.out.Ops = append(r.out.Ops, Resolution{Op: *op})
	}
}

// changed reports whether the response indicates a change.
func changed(op *Op) bool {
	actions := op.Request.Then
	if !op.Response.Succeeded {
		actions = op.Request.Else
	}
	for i, a := range actions {
		if a.Kind == Put || a.Kind == Delete && i < len(op.Response.Results) && op.Response.Results[i].Count > 0 {
			return true
		}
	}
	return false
}

// own records o as the cause of the revision. The operation took effect no later than by, and no
// later than its first delivery to a watch.
func (r *resolver) own(revision int64, o Resolution, by time.Duration) {
	c, ok := r.j.Change(revision)
	if !ok {
		r.f.add("acknowledged, and in no history: %v", &o.Op)
		return
	}
	if other, twice := r.out.owner[revision]; twice {
		r.f.add("one revision, two operations: %v and %v", &r.out.Ops[other].Op, &o.Op)
		return
	}
	if c.First < o.Call {
		r.f.add("seen at %v, before it was asked for: %v", c.First, &o.Op)
	}
	before, _ := r.j.At(revision - 1)
	if !caused(before, &o, c) {
		r.f.add("at %d this was done: %v; but it was asked for %v", revision, c.Events, &o.Op)
	}
	o.Change = c
	o.Return = max(o.Call, min(c.First, by))
	r.out.owner[revision] = len(r.out.Ops)
	r.out.Ops = append(r.out.Ops, o)
}

// caused reports whether applying the request to before produces exactly c.
func caused(before *State, o *Resolution, c *Change) bool {
	after, response := before.Apply(&o.Request)
	if after == before || (!o.Guessed && response.Succeeded != o.Response.Succeeded) {
		return false
	}
	return slices.Equal(difference(before, after), c.Events)
}

// difference returns the events that lead from one state to the next, sorted by key.
func difference(before, after *State) (events []Event) {
	for _, kv := range after.kvs {
		if kv.Mod == after.Revision {
			events = append(events, Event{KV: kv})
		}
	}
	for _, kv := range before.kvs {
		if _, there := after.Get(kv.Key); !there {
			events = append(events, Event{Key: kv.Key, Mod: after.Revision, Deleted: true})
		}
	}
	slices.SortFunc(events, func(a, b Event) int { return cmp.Compare(a.Key, b.Key) })
	return events
}

// unowned attributes each revision that no value or response explains to a delete of unknown
// outcome or to the end of a lease.
func (r *resolver) unowned() {
	// Any of several equal deletes may be the cause. The one that was called first explains all that another would.
	slices.SortStableFunc(r.lost, func(a, b *Op) int { return cmp.Compare(a.Call, b.Call) })
	for i := range r.j.changes {
		c := &r.j.changes[i]
		if _, owned := r.out.owner[c.Revision]; owned {
			continue
		}
		if r.lostDelete(c) {
			continue
		}
		if id := endedLease(r.j.states[i], *c); id != 0 {
			r.out.Expired = append(r.out.Expired, c)
			request := Request{}
			for _, e := range c.Events {
				request.Then = append(request.Then, Action{Kind: Delete, Key: e.Key})
			}
			by := never
			if l := r.leases[id]; l != nil {
				by = l.endsBy()
			}
			r.own(c.Revision, Resolution{
				Client: fmt.Sprintf("lease %x", id), Request: request, Call: r.putAt(r.j.states[i], c),
				Response: Response{Revision: c.Revision}, Guessed: true,
			}, by)
			continue
		}
		r.f.add("nobody asked for what happened at %d: %v", c.Revision, c.Events)
	}
}

// putAt returns the latest call time of the puts whose keys c deletes, which is a lower bound on
// the time of c.
func (r *resolver) putAt(before *State, c *Change) (call time.Duration) {
	for _, e := range c.Events {
		kv, _ := before.Get(e.Key)
		if owner, ok := r.out.owner[kv.Mod]; ok {
			call = max(call, r.out.Ops[owner].Call)
		}
	}
	return call
}

func (r *resolver) lostDelete(c *Change) bool {
	for i, op := range r.lost {
		o := Resolution{Op: *op, Guessed: true}
		before, _ := r.j.At(c.Revision - 1)
		if op.Call > c.First || !caused(before, &o, c) {
			continue
		}
		o.Response = Response{Revision: c.Revision}
		r.own(c.Revision, o, never)
		r.lost = slices.Delete(r.lost, i, i+1)
		return true
	}
	return false
}
