package mvcc

import "github.com/holdfastdb/holdfast/services/base/nocopy"

// span is a key range in request form. An empty end means the single key, openEnd means all keys
// from key on, and any other end is exclusive.
type span struct{ key, end []byte }

const openEnd = "\x00"

func (s span) single() bool { return len(s.end) == 0 }

func (s span) open() bool { return string(s.end) == openEnd }

// each calls fn for every indexed key of the span in key order until it returns false.
func (s span) each(t *tree, fn func(key string, h history) bool) {
	if s.single() {
		if key, h := t.get(nocopy.String(s.key)); !h.empty() {
			fn(key, h)
		}
		return
	}
	end, open := nocopy.String(s.end), s.open()
	t.ascend(nocopy.String(s.key), func(key string, h history) bool { return (open || key < end) && fn(key, h) })
}
