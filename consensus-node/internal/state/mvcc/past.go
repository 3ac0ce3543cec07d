package mvcc

import "slices"

// Past is the change history of a small set of keys, taken from the index. Unlike History, it reads
// no stored changes. Create one with View.Past. It is not safe for concurrent use.
type Past struct {
	changes []Change // changes not yet consumed, in order
	upTo    int64
	compact int64 // compact revision of the originating view
}

// Change is the index's metadata for an event. The key-value of a put is stored under Rev.
type Change struct {
	Rev     Revision
	Key     string
	Deleted bool
	// Prev has the same meaning as Event.Prev in History.
	Prev Revision
}

const (
	// fewKeys limits the keys visited in the index. Beyond it, scanning the bucket is cheaper.
	fewKeys = 4096
	// changesMax limits the changes in a Past. It is exceeded only to complete the last revision.
	changesMax = 4096
)

// Past returns the changes to keys in the revisions [from, to], ending at an earlier revision if
// there are too many. It returns nil and no error if more than fewKeys indexed keys match. Its
// errors are those of History.
func (v *View) Past(keys *Ranges, from, to int64) (*Past, error) {
	from = max(from, 1)
	if err := v.checkHistory(from, to); err != nil {
		return nil, err
	}
	p := &Past{upTo: to, compact: v.compact}
	visited := 0
	if !keys.each(&v.tree, func(key string, h history) bool {
		if key != "" { // an empty key marks a revision bump; see Loader.Add
			p.take(v, key, h, from)
		}
		if len(p.changes) >= 4*changesMax {
			p.cut()
		}
		visited++
		return visited <= fewKeys
	}) {
		return nil, nil // too many keys
	}
	p.cut()
	if cap(p.changes) > changesMax+changesMax/2 { // the Past may be kept for a long time
		p.changes = slices.Clone(p.changes)
	}
	return p, nil
}

// take appends the changes of one key. If the key alone exceeds changesMax, take lowers p.upTo.
func (p *Past) take(v *View, key string, h history, from int64) {
	begin := len(p.changes)
	h.between(from, p.upTo, func(r record) bool {
		if n := len(p.changes); n-begin >= changesMax && p.changes[n-1].Rev.Main != r.rev.Main {
			p.upTo = p.changes[n-1].Rev.Main
			return false
		}
		if r.rev.Main > v.compact || v.left(h, r.rev) {
			if n := len(p.changes); n == cap(p.changes) { // append's 25% growth would leave four times the size as garbage
				p.changes = append(make([]Change, 0, max(1, 2*n)), p.changes...)
			}
			p.changes = append(p.changes, Change{Rev: r.rev, Key: key, Deleted: r.tombstone(), Prev: v.previous(h, r)})
		}
		return true
	})
}

// previous returns the key's last revision before the main revision of r, a record of h. It returns zero if
// the key did not exist then, if r creates it, or if r is at or below the compact revision.
func (v *View) previous(h history, r record) Revision {
	if r.rev.Main > v.compact && r.create != r.rev.Main {
		if p, ok := h.at(r.rev.Main - 1); ok {
			return p.rev
		}
	}
	return Revision{}
}

// left reports whether rev is the key's newest change at or below the compact revision, the only one of those
// that compaction can keep. h is the key's history.
func (v *View) left(h history, rev Revision) bool {
	last, _ := h.at(v.compact) // may be a tombstone
	return last.rev == rev
}

// cut sorts the changes and truncates them at p.upTo, which it first lowers to the revision of
// change number changesMax. It never splits a revision.
func (p *Past) cut() {
	slices.SortFunc(p.changes, func(a, b Change) int { return a.Rev.Compare(b.Rev) })
	if len(p.changes) > changesMax {
		p.upTo = min(p.upTo, p.changes[changesMax-1].Rev.Main)
	}
	p.changes = p.changes[:p.behind(p.upTo)]
}

// behind returns the index of the first change above revision main.
func (p *Past) behind(main int64) int {
	n, _ := slices.BinarySearchFunc(p.changes, Revision{Main: main + 1}, func(c Change, r Revision) int { return c.Rev.Compare(r) })
	return n
}

// Drained reports whether all changes have been consumed.
func (p *Past) Drained() bool { return len(p.changes) == 0 }

// Next calls fn with the changes of each revision in turn. If fn returns false, Next stops and the
// next call starts at that revision. reached is the revision up to which fn has consumed all
// changes. v may be newer than the originating view, but if there has been a compaction since, Next
// returns ok == false without calling fn and the caller must create a new Past.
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
