package mvcc

import "unsafe"

// borrow returns key as a string without copying it. The bytes must not change while the result is
// in use.
func borrow(key []byte) string {
	return unsafe.String(unsafe.SliceData(key), len(key)) //nolint:gosec // saves an allocation per lookup
}

// bytesOf returns key as bytes without copying it. They must not be modified.
func bytesOf(key string) []byte {
	return unsafe.Slice(unsafe.StringData(key), len(key)) //nolint:gosec // saves a copy of a key that is copied again
}

// span is a key range in request form. An empty end means the single key, openEnd means all keys
// from key on, and any other end is exclusive.
type span struct{ key, end []byte }

const openEnd = "\x00"

func (s span) single() bool { return len(s.end) == 0 }

func (s span) open() bool { return string(s.end) == openEnd }

// each calls fn for every indexed key of the span in key order until it returns false.
func (s span) each(t *tree, fn func(key string, h history) bool) {
	if s.single() {
		if key, h := t.get(borrow(s.key)); !h.empty() {
			fn(key, h)
		}
		return
	}
	end, open := borrow(s.end), s.open()
	t.ascend(borrow(s.key), func(key string, h history) bool { return (open || key < end) && fn(key, h) })
}
