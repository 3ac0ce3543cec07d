// Package boltfile reads and writes the pages of a bbolt database file directly, for two tasks that
// bbolt has no API for. It checks pages for damage with ordinary reads instead of through bbolt's
// memory map, and it writes the freelist, which is the list of unused pages.
//
// It is the only code that knows bbolt's file layout, so review it at each upgrade of bbolt. The
// tests of package store run bbolt's own consistency check on the files that it writes.
package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sort"

	"go.etcd.io/bbolt"
)

// PageError identifies a corrupt database page.
type PageError struct {
	Page   uint64
	Offset int64 // byte offset of the page in the file
	Err    error // the problem with the page
}

// Error returns a single-line description.
func (e *PageError) Error() string {
	return fmt.Sprintf("page %d at byte %d: %v", e.Page, e.Offset, e.Err)
}

// Unwrap returns e.Err.
func (e *PageError) Unwrap() error { return e.Err }

// bbolt's page layout. The header holds the page ID, type, element count and overflow page count.
// It is followed by the elements, each with the offset of its data, and then by the data. Integers
// are in native byte order.
const (
	pageHeader   = 16
	pageElement  = 16
	branchFlag   = 0x01
	leafFlag     = 0x02
	bucketFlag   = 0x01
	bucketHeader = 16
	firstPage    = 2 // after the two meta pages
	// windowBytes is the maximum read-ahead window for consecutive pages.
	windowBytes = 256 << 10
	// prefetchBytes is the size of each kernel readahead request.
	prefetchBytes = 1 << 20
)

// Check validates the structure of every page reachable from tx, because bbolt has no page
// checksums and trusts what it reads. bbolt leaves no gaps between elements' data, so a changed
// count, offset or length is detected, as are keys out of order. Changed bytes within a value are
// not. Check reads each page in use once, and returns those pages, a *PageError or an I/O error.
//
// row, if not nil, is called for each row, in key order within its bucket. Its error is reported as
// corruption of the row's page.
func Check(file io.ReaderAt, tx *bbolt.Tx, row func(bucket string, key, value []byte) error) (PageSet, error) {
	c := new(Buffers).newPageCheck(file, tx)
	c.row = row
	return c.seen, c.tree(rootPage(tx), nil, nil)
}

// CheckExcept is Check for the pages outside one bucket, and for those on the path to one of its keys.
func CheckExcept(file io.ReaderAt, tx *bbolt.Tx, bucket string, key []byte, row func(bucket string, key, value []byte) error) error {
	c := new(Buffers).newPageCheck(file, tx)
	c.except, c.row = bucket, row
	if err := c.tree(rootPage(tx), nil, nil); err != nil {
		return err
	}
	_, err := new(Buffers).newPageCheck(file, tx).locate(rootPage(tx), bucket, key)
	return err
}

// VisitBucket is Check for the pages and rows of one bucket. A missing bucket has none.
func VisitBucket(file io.ReaderAt, tx *bbolt.Tx, bucket string, fn func(key, value []byte) error) error {
	return new(Buffers).VisitBucketFrom(file, tx, bucket, nil, fn)
}

// Buffers is the memory of a check, which a series of checks can reuse. The zero value is ready to use.
type Buffers struct {
	seen PageSet
	// window holds the bytes last read.
	window []byte
}

// VisitBucketFrom is VisitBucket for the rows whose key is not below from.
func (b *Buffers) VisitBucketFrom(
	file io.ReaderAt, tx *bbolt.Tx, bucket string, from []byte, fn func(key, value []byte) error,
) error {
	c := b.newPageCheck(file, tx)
	c.from, c.row = from, func(_ string, key, value []byte) error { return fn(key, value) }
	id, value, err := c.find(rootPage(tx), []byte(bucket))
	if err != nil || value == nil {
		return err
	}
	return c.bucketTree(id, bucket, value)
}

func rootPage(tx *bbolt.Tx) uint64 { return uint64(tx.Cursor().Bucket().Root()) }

func (b *Buffers) newPageCheck(file io.ReaderAt, tx *bbolt.Tx) *pageCheck {
	size := int64(tx.DB().Info().PageSize)
	c := &pageCheck{Buffers: b, file: file, size: size, pages: uint64(tx.Size() / size)}
	c.fetched = make([]bool, tx.Size()/prefetchBytes+1)
	words := int(c.pages/64 + 1)
	b.seen, b.window = slices.Grow(b.seen[:0], words)[:words], b.window[:0]
	clear(b.seen)
	return c
}

type pageCheck struct {
	*Buffers
	file  io.ReaderAt
	size  int64  // page size
	pages uint64 // number of pages in the database
	// at is the offset of the window, and ahead the size that was requested for it.
	at, ahead int64
	// fetched records the regions of prefetchBytes for which readahead was requested.
	fetched []bool
	// row, if set, receives the rows of bucket, which is the one being checked.
	row    func(bucket string, key, value []byte) error
	bucket string
	// except names a bucket that is not checked.
	except string
	// from is the lowest key of interest; rows and subtrees below it are skipped.
	from []byte
}

func (c *pageCheck) bad(id uint64, format string, args ...any) error {
	return &PageError{Page: id, Offset: int64(id) * c.size, Err: fmt.Errorf(format, args...)}
}

// tree checks the subtree rooted at page id. All keys must be in [low, high); a nil bound is
// ignored.
func (c *pageCheck) tree(id uint64, low, high []byte) error {
	data, err := c.page(id)
	if err != nil {
		return err
	}
	p, reason := parsePage(data, id)
	if reason == "" {
		reason = p.order(low, high)
	}
	if reason != "" {
		return c.bad(id, "%s", reason)
	}
	if err := c.rows(id, p); err != nil || p.leaf && !p.buckets {
		return err
	}
	p.data = slices.Clone(p.data) // reading the children overwrites the window
	for i := range p.count {
		if err := c.below(id, p, i, high); err != nil {
			return err
		}
	}
	return nil
}

// rows passes the rows of a leaf to c.row.
func (c *pageCheck) rows(id uint64, p page) error {
	if c.row == nil || !p.leaf {
		return nil
	}
	for i := range p.count {
		if p.bucket(i) || bytes.Compare(p.key(i), c.from) < 0 {
			continue
		}
		if err := c.row(c.bucket, p.key(i), p.value(i)); err != nil {
			return c.bad(id, "bucket %q: %w", c.bucket, err)
		}
	}
	return nil
}

// below checks the child page or nested bucket that element i refers to.
func (c *pageCheck) below(id uint64, p page, i int, high []byte) error {
	if !p.leaf {
		if i+1 < p.count {
			high = p.key(i + 1)
		}
		if high != nil && bytes.Compare(high, c.from) <= 0 {
			return nil
		}
		return c.tree(p.child(i), p.key(i), high)
	}
	if !p.bucket(i) || string(p.key(i)) == c.except {
		return nil
	}
	return c.bucketTree(id, string(p.key(i)), p.value(i))
}

// bucketTree checks the bucket whose header, value, is stored in page id.
func (c *pageCheck) bucketTree(id uint64, name string, value []byte) error {
	if len(value) < bucketHeader {
		return c.bad(id, "the bucket %q has %d bytes", name, len(value))
	}
	defer func(parent string) { c.bucket = parent }(c.bucket)
	c.bucket = name
	if root := binary.NativeEndian.Uint64(value); root != 0 {
		return c.tree(root, nil, nil)
	}
	// A small bucket is stored inline in the value, as a page with ID 0.
	inline, reason := parsePage(value[bucketHeader:], 0)
	if reason == "" {
		reason = inline.order(nil, nil)
	}
	if reason == "" && (!inline.leaf || inline.buckets) {
		reason = "not a leaf page"
	}
	if reason != "" {
		return c.bad(id, "inline bucket %q: %s", name, reason)
	}
	return c.rows(id, inline)
}

// find searches the tree at root and returns the page that holds or would hold key, and the key's
// value.
func (c *pageCheck) find(root uint64, key []byte) (id uint64, value []byte, err error) {
	for id = root; ; {
		data, err := c.page(id)
		if err != nil {
			return 0, nil, err
		}
		p, reason := parsePage(data, id)
		if reason != "" {
			return 0, nil, c.bad(id, "%s", reason)
		}
		at, found := sort.Find(p.count, func(i int) int { return bytes.Compare(key, p.key(i)) })
		switch {
		case p.leaf && found:
			return id, p.value(at), nil
		case p.leaf:
			return id, nil, nil
		case !found:
			at = max(at-1, 0)
		}
		id = p.child(at)
	}
}

// locate returns the page that holds a row. For an inline bucket, that is the enclosing page.
func (c *pageCheck) locate(root uint64, bucket string, key []byte) (uint64, error) {
	id, value, err := c.find(root, []byte(bucket))
	if err != nil || len(value) < bucketHeader {
		return id, err
	}
	if root = binary.NativeEndian.Uint64(value); root == 0 {
		return id, nil
	}
	id, _, err = c.find(root, key)
	return id, err
}

// RowError returns an error that names the page of a corrupt row and the cause.
func RowError(file io.ReaderAt, tx *bbolt.Tx, bucket string, key []byte, cause error) error {
	c := new(Buffers).newPageCheck(file, tx)
	id, err := c.locate(rootPage(tx), bucket, key)
	if err != nil {
		return err
	}
	return c.bad(id, "bucket %q: %w", bucket, cause)
}

// page reads a page and its overflow pages. The bytes are valid until the next call.
func (c *pageCheck) page(id uint64) ([]byte, error) {
	if id < firstPage || id >= c.pages {
		return nil, c.bad(id, "referenced page is outside the valid range %d to %d", firstPage, c.pages-1)
	}
	head, err := c.bytes(id, 1)
	if err != nil {
		return nil, err
	}
	pages := 1 + uint64(binary.NativeEndian.Uint32(head[12:]))
	if id+pages > c.pages {
		return nil, c.bad(id, "its length of %d pages extends beyond the last page, %d", pages, c.pages-1)
	}
	for n := id; n < id+pages; n++ {
		if c.seen.has(n) {
			return nil, c.bad(n, "it is referenced twice")
		}
		c.seen.add(n)
	}
	return c.bytes(id, pages)
}

func (c *pageCheck) bytes(id, pages uint64) ([]byte, error) {
	from, length := int64(id)*c.size, int64(pages)*c.size
	if from < c.at || from+length > c.at+int64(len(c.window)) {
		// Double the read size while access is sequential. Otherwise extra bytes would be wasted.
		if c.ahead = min(2*c.ahead, windowBytes); from < c.at || from > c.at+int64(len(c.window)) {
			c.ahead = 0
		}
		c.ahead = max(c.ahead, length)
		if int64(cap(c.window)) < c.ahead {
			c.window = make([]byte, c.ahead)
		}
		c.window, c.at = c.window[:c.ahead], from
		c.prefetch(from)
		n, err := c.file.ReadAt(c.window, from)
		c.window = c.window[:n]
		if int64(n) < length {
			if errors.Is(err, io.EOF) {
				return nil, c.bad(id, "the file ends at byte %d", from+int64(n))
			}
			return nil, fmt.Errorf("read page %d: %w", id, err)
		}
	}
	return c.window[from-c.at:][:length], nil
}

// prefetch requests kernel readahead for the region containing offset at, on its first access. The
// region's other pages will be needed too, and reading them one by one takes about a hundred times
// as long.
func (c *pageCheck) prefetch(at int64) {
	region := at / prefetchBytes
	if c.fetched[region] {
		return
	}
	c.fetched[region] = true
	source := c.file
	if wrapper, ok := source.(Interruptible); ok {
		source = wrapper.ReaderAt
	}
	if file, ok := source.(*os.File); ok {
		readAhead(file, region*prefetchBytes, prefetchBytes)
	}
}

// page is a page whose layout has been validated.
type page struct {
	data    []byte
	count   int
	leaf    bool
	buckets bool // some element is a bucket
}

// parsePage validates the layout of one page. reason is empty if it is valid.
func parsePage(data []byte, id uint64) (p page, reason string) {
	if len(data) < pageHeader {
		return p, fmt.Sprintf("it has %d bytes", len(data))
	}
	flags, count := binary.NativeEndian.Uint16(data[8:]), int(binary.NativeEndian.Uint16(data[10:]))
	switch got := binary.NativeEndian.Uint64(data); {
	case got != id:
		return p, fmt.Sprintf("its header has page ID %d", got)
	case flags != branchFlag && flags != leafFlag:
		return p, fmt.Sprintf("its type is %#x, neither a branch nor a leaf", flags)
	case flags == branchFlag && count == 0:
		return p, "it is a branch page without children"
	}
	p = page{data: data, count: count, leaf: flags == leafFlag}
	end := pageHeader + count*pageElement
	for i := range count {
		if end > len(data) || p.start(i) != end || p.keyLen(i) == 0 {
			return p, fmt.Sprintf("element %d of %d has an invalid offset or an empty key", i, count)
		}
		if kind := p.number(i, 0); p.leaf && kind&^bucketFlag != 0 {
			return p, fmt.Sprintf("element %d of %d has the type %#x", i, count, kind)
		}
		end += p.keyLen(i) + p.valueLen(i)
		p.buckets = p.buckets || p.leaf && p.bucket(i)
	}
	if end > len(data) {
		return p, fmt.Sprintf("its %d elements need %d bytes and it has %d", count, end, len(data))
	}
	return p, ""
}

// order checks that the keys are strictly increasing and in [low, high). A nil bound is ignored.
func (p page) order(low, high []byte) (reason string) {
	before := low
	for i := range p.count {
		key := p.key(i)
		if c := bytes.Compare(before, key); c > 0 || c == 0 && i > 0 {
			return fmt.Sprintf("key %d of %d, %x, does not sort after the previous key, %x", i, p.count, key, before)
		}
		before = key
	}
	if high != nil && p.count > 0 && bytes.Compare(before, high) >= 0 {
		return fmt.Sprintf("its last key, %x, belongs to a later page, which begins with %x", before, high)
	}
	return ""
}

func (p page) element(i int) []byte { return p.data[pageHeader+i*pageElement:] }

func (p page) number(i, at int) int { return int(binary.NativeEndian.Uint32(p.element(i)[at:])) }

// start returns the page offset of element i's data. bbolt stores it relative to the element.
func (p page) start(i int) int {
	at := 0
	if p.leaf {
		at = 4
	}
	return pageHeader + i*pageElement + p.number(i, at)
}

func (p page) keyLen(i int) int {
	if p.leaf {
		return p.number(i, 8)
	}
	return p.number(i, 4)
}

func (p page) valueLen(i int) int {
	if p.leaf {
		return p.number(i, 12)
	}
	return 0
}

func (p page) key(i int) []byte { return p.data[p.start(i):][:p.keyLen(i)] }

func (p page) value(i int) []byte { return p.data[p.start(i)+p.keyLen(i):][:p.valueLen(i)] }

func (p page) bucket(i int) bool { return p.number(i, 0)&bucketFlag != 0 }

func (p page) child(i int) uint64 { return binary.NativeEndian.Uint64(p.element(i)[8:]) }
