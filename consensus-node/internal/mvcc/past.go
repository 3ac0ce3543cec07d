package mvcc

import "slices"

// Past is what happened to few keys, as the index knows it: History for them,
// without reading anything else. Make one with View.Past; one goroutine at a
// time may use it.
type Past struct {
	changes []Change // those that were not told yet, in order
	upTo    int64
	compact int64 // that of the view it was made of
}

// Change is what the index knows of an event. The key-value of a put is stored
// under Rev.
type Change struct {
	Rev     Revision
	Key     string
	Deleted bool
	// Prev is as in an Event of History.
	Prev Revision
}

const (
	// fewKeys is how many keys the index is asked for at most: for more of them it is cheaper to read all that is stored.
	fewKeys = 4096
	// changesMax is how many changes a Past has at most, and some more that share the last revision.
	changesMax = 4096
)

// Past gives what happened to the keys from revision from to to, both included,
// or up to an earlier revision if that was much. It is nil, without an error, if
// there are more than some thousand keys. The errors are those of History.
func (v *View) Past(keys *Ranges, from, to int64) (*Past, error) {
	from = max(from, 1)
	if err := v.checkHistory(from, to); err != nil {
		return nil, err
	}
	p := &Past{upTo: to, compact: v.compact}
	visited := 0
	if !keys.each(v.tree, func(e entry, h *history) bool {
		if e.key != "" { // the mark of a raised revision, see Loader.Add
			p.take(v, e.key, h, from)
		}
		if len(p.changes) >= 4*changesMax {
			p.cut()
		}
		visited++
		return visited <= fewKeys
	}) {
		return nil, nil // it says so
	}
	p.cut()
	if cap(p.changes) > changesMax+changesMax/2 { // it may take long until they are told
		p.changes = slices.Clone(p.changes)
	}
	return p, nil
}

// take adds what happened to a key. One that has changed very often decides alone how far the Past goes.
func (p *Past) take(v *View, key string, h *history, from int64) {
	begin := len(p.changes)
	h.between(from, p.upTo, func(r record) bool {
		if n := len(p.changes); n-begin >= changesMax && p.changes[n-1].Rev.Main != r.rev.Main {
			p.upTo = p.changes[n-1].Rev.Main
			return false
		}
		if r.rev.Main > v.compact || v.left(h, r) {
			if n := len(p.changes); n == cap(p.changes) { // by quarters it would leave four times its size as garbage
				p.changes = append(make([]Change, 0, max(1, 2*n)), p.changes...)
			}
			p.changes = append(p.changes, Change{Rev: r.rev, Key: key, Deleted: r.tombstone(), Prev: v.previous(h, r)})
		}
		return true
	})
}

// previous is Change.Prev for a record of a history.
func (v *View) previous(h *history, r record) Revision {
	if r.rev.Main > v.compact && r.create != r.rev.Main {
		if p, ok := h.at(r.rev.Main - 1); ok {
			return p.rev
		}
	}
	return Revision{}
}

// left says whether a record at or below the compact revision is what compaction left of its key.
func (v *View) left(h *history, r record) bool {
	last, ok := h.before(v.compact + 1)
	return ok && last.rev == r.rev
}

// cut sorts the changes, and leaves the first changesMax up to where the Past goes, and those of the same revision as the last of them.
func (p *Past) cut() {
	slices.SortFunc(p.changes, func(a, b Change) int { return a.Rev.Compare(b.Rev) })
	if len(p.changes) > changesMax {
		p.upTo = min(p.upTo, p.changes[changesMax-1].Rev.Main)
	}
	p.changes = p.changes[:p.behind(p.upTo)]
}

// behind is the place of the first change above a main revision.
func (p *Past) behind(main int64) int {
	n, _ := slices.BinarySearchFunc(p.changes, Revision{Main: main + 1}, func(c Change, r Revision) int { return c.Rev.Compare(r) })
	return n
}

// Told says whether there is no more.
func (p *Past) Told() bool { return len(p.changes) == 0 }

// Next calls fn with the changes of one revision after the other, until it
// returns false: the next call begins with that revision then. reached is up to
// which revision fn has taken everything. The view may be newer than the one it
// was made of, but ok is false, and nothing was told, if there was a compaction
// since: make a new one.
func (p *Past) Next(v *View, fn func(changes []Change) bool) (reached int64, ok bool) {
	if v.compact != p.compact {
		return 0, false
	}
	for len(p.changes) > 0 {
		main := p.changes[0].Rev.Main
		n := p.behind(main)
		if !fn(p.changes[:n]) {
			return main - 1, true
		}
		p.changes = p.changes[n:]
	}
	return p.upTo, true
}
