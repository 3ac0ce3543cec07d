package boltfile

import (
	"bufio"
	"encoding/binary"
	"io"
	"os"
)

const (
	// elementsMin is the least number of elements in a page other than a root. bbolt panics when it deletes from
	// the only child of a branch page.
	elementsMin = 2
	// buildBufferBytes is the size of a Builder's writes.
	buildBufferBytes = 256 << 10
)

// Builder writes a new database that has one bucket, from rows that are already sorted. It writes each page once, in
// order, so the file has no free pages and holds no bytes but those of the rows. bbolt would search the tree and
// allocate for each row, at several times the CPU time. A Builder is not safe for concurrent use.
type Builder struct {
	file io.WriterAt
	// out keeps its first error and returns it from every later call.
	out      *bufio.Writer
	pageSize int
	// fillBytes is how much of a page is filled before the next one begins.
	fillBytes int
	nextPage  uint64
	// levels holds the unwritten elements of each level of the tree, from the leaves up.
	levels []level
}

// level is the right edge of one level of the tree.
type level struct {
	elements []element
	bytes    int // of the elements in a page
}

// element is a row of a leaf page, or a child of a branch page.
type element struct {
	key, value []byte
	flags      uint32
	child      uint64
}

func (e *element) bytes() int { return pageElement + len(e.key) + len(e.value) }

// NewBuilder returns a Builder that writes to an empty file. fill is as bbolt's Bucket.FillPercent.
func NewBuilder(file io.WriterAt, fill float64) *Builder {
	size := os.Getpagesize() // as bbolt chooses it
	return &Builder{
		file: file, out: bufio.NewWriterSize(io.NewOffsetWriter(file, firstPage*int64(size)), buildBufferBytes),
		pageSize: size, fillBytes: int(fill*float64(size)) - pageHeader, nextPage: firstPage, levels: make([]level, 1),
	}
}

// Add appends a row, whose key must not be empty and must sort after the previous one. The key and value must stay
// valid until Finish returns. Add returns the errors of the file.
func (b *Builder) Add(key, value []byte) error { return b.add(0, element{key: key, value: value}) }

// add appends an element to a level. It writes a full page only once enough elements follow for the level's last page.
func (b *Builder) add(height int, e element) error {
	if height == len(b.levels) {
		b.levels = append(b.levels, level{})
	}
	l := &b.levels[height]
	withoutLast := l.bytes
	l.elements, l.bytes = append(l.elements, e), l.bytes+e.bytes()
	if count := len(l.elements) - elementsMin; count >= elementsMin && withoutLast > b.fillBytes {
		return b.flush(height, count)
	}
	return nil
}

// flush writes the first count elements of a level as a page, and adds that to the level above.
func (b *Builder) flush(height, count int) error {
	l := &b.levels[height]
	firstKey := l.elements[0].key
	id, err := b.writePage(height == 0, l.elements[:count])
	if err != nil {
		return err
	}
	l.elements, l.bytes = append(l.elements[:0], l.elements[count:]...), 0
	for i := range l.elements {
		l.bytes += l.elements[i].bytes()
	}
	return b.add(height+1, element{key: firstKey, child: id})
}

// writePage writes the elements as the next page, with as many overflow pages as they need, and returns its ID.
func (b *Builder) writePage(leaf bool, elements []element) (id uint64, err error) {
	size, flags := pageHeader, uint16(branchFlag)
	if leaf {
		flags = leafFlag
	}
	for i := range elements {
		size += elements[i].bytes()
	}
	pages := (size + b.pageSize - 1) / b.pageSize
	id = b.nextPage
	b.nextPage += uint64(pages)

	order := binary.NativeEndian
	head := appendPageHeader(b.out.AvailableBuffer(), id, flags, len(elements), pages)
	offset := len(elements) * pageElement // from an element to its key
	for i := range elements {
		e := &elements[i]
		if leaf {
			head = order.AppendUint32(order.AppendUint32(head, e.flags), uint32(offset))
			head = order.AppendUint32(order.AppendUint32(head, uint32(len(e.key))), uint32(len(e.value)))
		} else {
			head = order.AppendUint32(order.AppendUint32(head, uint32(offset)), uint32(len(e.key)))
			head = order.AppendUint64(head, e.child)
		}
		offset += len(e.key) + len(e.value) - pageElement
	}
	_, _ = b.out.Write(head)
	for i := range elements {
		_, _ = b.out.Write(elements[i].key)
		_, _ = b.out.Write(elements[i].value)
	}
	_, err = b.out.Write(append(b.out.AvailableBuffer(), make([]byte, pages*b.pageSize-size)...))
	return id, err
}

// Finish completes the database, with the rows in a bucket of the given name. It does not sync the file.
func (b *Builder) Finish(bucket string) error {
	for height := 0; height < len(b.levels)-1; height++ { // a flush may add a level
		if err := b.flush(height, len(b.levels[height].elements)); err != nil {
			return err
		}
	}
	top := len(b.levels) - 1
	rows, _ := b.writePage(top == 0, b.levels[top].elements) // Flush returns the errors
	header := make([]byte, bucketHeader)
	binary.NativeEndian.PutUint64(header, rows)
	root, _ := b.writePage(true, []element{{key: []byte(bucket), value: header, flags: bucketFlag}})
	// Without a stored freelist, bbolt would read all pages to derive one.
	freelist := make([]byte, b.pageSize)
	copy(freelist, encodeFreelist(b.nextPage, 1, nil))
	_, _ = b.out.Write(freelist)
	if err := b.out.Flush(); err != nil {
		return err
	}
	meta := newMeta(b.pageSize, root)
	for range firstPage {
		meta.advance(b.nextPage, b.nextPage+1)
		if _, err := b.file.WriteAt(meta, int64(meta.get(0))*int64(b.pageSize)); err != nil {
			return err
		}
	}
	return nil
}

// appendPageHeader appends the header of a page that has count elements and takes the given number of pages.
func appendPageHeader(data []byte, id uint64, flags uint16, count, pages int) []byte {
	order := binary.NativeEndian
	data = order.AppendUint16(order.AppendUint64(data, id), flags)
	return order.AppendUint32(order.AppendUint16(data, uint16(count)), uint32(pages-1))
}
