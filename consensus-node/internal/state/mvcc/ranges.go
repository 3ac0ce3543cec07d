package mvcc

import "github.com/holdfastdb/holdfast/services/base/nocopy"

// Ranges is a set of keys built from ranges in request form. A lookup is one binary search,
// regardless of the number of ranges. The zero value is empty. Once built, it is safe for
// concurrent reads.
type Ranges struct {
	// bounded holds the ranges that have an end. They may overlap the unbounded range.
	bounded intervals
	// open is the start of the unbounded range, or nil if there is none.
	open *string
}

// Add adds a range. An empty end means the single key, "\x00" means all keys from key on, and any
// other end is exclusive. A range that ends before it begins is ignored.
func (r *Ranges) Add(key, end []byte) {
	begin := string(key)
	switch s := (span{key, end}); {
	case s.single():
		r.bounded.add(interval{begin, begin + "\x00"})
	case !s.open():
		r.bounded.add(interval{begin, string(end)})
	case r.open == nil || begin < *r.open:
		r.open = &begin
	}
}

// Contain reports whether key is in any of the ranges.
func (r *Ranges) Contain(key []byte) bool {
	k := nocopy.String(key)
	return r.open != nil && k >= *r.open || r.bounded.contain(k)
}

// each calls fn once for every indexed key that is in the set. It stops and returns false as soon as
// fn returns false.
func (r *Ranges) each(t *tree, fn func(key string, h history) bool) bool {
	more := true
	visit := func(key string, h history) bool {
		more = fn(key, h)
		return more
	}
	for _, i := range r.bounded {
		t.ascend(i.begin, func(key string, h history) bool { return key < i.end && !r.after(key) && visit(key, h) })
		if !more {
			return false
		}
	}
	if r.open != nil {
		t.ascend(*r.open, visit)
	}
	return more
}

// after reports whether key is in the unbounded range.
func (r *Ranges) after(key string) bool { return r.open != nil && key >= *r.open }
