package boltfile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"os"
	"slices"
	"syscall"
)

// bbolt's layout of meta and freelist pages; see also pages.go.
const (
	freelistFlag = 0x10
	// longFreelist as the element count means that the first element holds the count.
	longFreelist = 0xffff
	pageIDBytes  = 8
	noFreelist   = math.MaxUint64

	// boltMagic and boltVersion identify the only layout that this package reads and writes.
	boltMagic   = 0xed0cdaed
	boltVersion = 2

	// Offsets in a meta page.
	metaMagic    = pageHeader
	metaVersion  = pageHeader + 4
	metaFreelist = pageHeader + 32
	metaPages    = pageHeader + 40
	metaTx       = pageHeader + 48
	metaChecksum = pageHeader + 56
)

// PageSet is a bitmap of page IDs.
type PageSet []uint64

func (s PageSet) has(id uint64) bool { return s[id/64]&(1<<(id%64)) != 0 }

func (s PageSet) add(id uint64) { s[id/64] |= 1 << (id % 64) }

// Meta is one of the two pages that describe a committed transaction.
type Meta []byte

// Tx returns the ID of the transaction.
func (m Meta) Tx() uint64 { return m.get(metaTx) }

func (m Meta) get(at int) uint64 { return binary.NativeEndian.Uint64(m[at:]) }

func (m Meta) set(at int, v uint64) { binary.NativeEndian.PutUint64(m[at:], v) }

func (m Meta) checksum() uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write(m[pageHeader:metaChecksum]) // cannot fail
	return sum.Sum64()
}

func (m Meta) valid() bool {
	order := binary.NativeEndian
	return order.Uint32(m[metaMagic:]) == boltMagic && order.Uint32(m[metaVersion:]) == boltVersion && m.checksum() == m.get(metaChecksum)
}

// advance turns m into the meta page of the next transaction, with the given freelist and at least that many pages.
func (m Meta) advance(freelist, pages uint64) {
	tx := m.get(metaTx) + 1
	m.set(0, tx%2)
	m.set(metaFreelist, freelist)
	m.set(metaPages, max(m.get(metaPages), pages))
	m.set(metaTx, tx)
	m.set(metaChecksum, m.checksum())
}

// ReadMeta returns the meta page that bbolt uses: the valid one with the higher transaction ID.
func ReadMeta(file io.ReaderAt, pageSize int) (newest Meta, bothValid bool, err error) {
	both := make([]byte, 2*pageSize)
	if _, err := file.ReadAt(both, 0); err != nil {
		return nil, false, err
	}
	pages := []Meta{both[:pageSize], both[pageSize:]}
	for id, m := range pages {
		m.set(0, uint64(id)) // the checksum does not cover the page ID
	}
	valid := slices.DeleteFunc(pages, func(m Meta) bool { return !m.valid() })
	if len(valid) == 0 {
		return nil, false, errors.New("meta pages 0 and 1 are both invalid")
	}
	return slices.MaxFunc(valid, func(a, b Meta) int { return cmp.Compare(a.get(metaTx), b.get(metaTx)) }), len(valid) == 2, nil
}

// freelistPages returns the pages that hold the stored freelist. There are none if it is missing or unreadable.
func (m Meta) freelistPages(file io.ReaderAt) (first, pages uint64) {
	first, end := m.get(metaFreelist), m.get(metaPages)
	var header [pageHeader]byte
	if first >= end {
		return 0, 0
	}
	if _, err := file.ReadAt(header[:], int64(first)*int64(len(m))); err != nil {
		return 0, 0
	}
	return first, min(1+uint64(binary.NativeEndian.Uint32(header[12:])), end-first)
}

// Freelist returns the bytes of the stored freelist. There are none if it is missing or unreadable.
func (m Meta) Freelist(file io.ReaderAt) *io.SectionReader {
	first, pages := m.freelistPages(file)
	return io.NewSectionReader(file, int64(first)*int64(len(m)), int64(pages)*int64(len(m)))
}

// FreelistFits reports whether bbolt can trust the stored freelist: there is none, or it has exactly the
// pages that hold neither data nor the list itself.
func (m Meta) FreelistFits(file io.ReaderAt, used PageSet) bool {
	first, pages := m.freelistPages(file)
	if pages == 0 || first < firstPage {
		return m.get(metaFreelist) == noFreelist
	}
	free := freePages(m, used)
	at, _ := slices.BinarySearch(free, first)
	end := at + int(pages)
	if end > len(free) || free[at] != first || free[end-1] != first+pages-1 {
		return false
	}
	want := encodeFreelist(first, pages, slices.Delete(free, at, end))
	stored := make([]byte, len(want))
	_, err := file.ReadAt(stored, int64(first)*int64(len(m)))
	return err == nil && len(want) <= int(pages)*len(m) && bytes.Equal(stored, want)
}

// freePages returns the pages that hold no data, in order.
func freePages(meta Meta, used PageSet) (free []uint64) {
	for id := uint64(firstPage); id < meta.get(metaPages); id++ {
		if !used.has(id) {
			free = append(free, id)
		}
	}
	return free
}

// ReplaceFreelist commits the complement of used as the freelist. meta and bothValid come from ReadMeta. The caller
// must hold the file's lock and have called SyncMeta.
func ReplaceFreelist(file *os.File, meta Meta, bothValid bool, used PageSet, sync func() error) (err error) {
	if bothValid {
		err = writeFreelist(file, meta, used, sync)
	} else {
		// The transaction of the invalid meta page may be the newer one, and a repair needs its pages if the
		// start is refused. So only the reference to the damaged list is removed, in place.
		meta.set(metaFreelist, noFreelist)
		meta.set(metaChecksum, meta.checksum())
	}
	if err != nil {
		return err
	}
	if _, err := file.WriteAt(meta, int64(meta.get(0))*int64(len(meta))); err != nil {
		return fmt.Errorf("write the meta page: %w", err)
	}
	return sync()
}

// writeFreelist writes the complement of used as a freelist, and advances meta to a transaction that has it. That
// follows bbolt's commit protocol, so a crash leaves the old or the new transaction, which have the same content.
func writeFreelist(file *os.File, meta Meta, used PageSet, sync func() error) error {
	size := int64(len(meta))
	first, list := planFreelist(file, meta, used)
	switch _, err := file.WriteAt(list, int64(first)*size); {
	case errors.Is(err, syscall.ENOSPC): // bbolt must then rebuild the list
		meta.advance(noFreelist, 0)
	case err != nil:
		return fmt.Errorf("write the freelist: %w", err)
	default:
		meta.advance(first, first+uint64(int64(len(list))/size))
	}
	return sync()
}

// planFreelist returns the ID and the content of the freelist's pages. They take the first free pages that fit,
// except those of a previously stored freelist, or else extend the file.
func planFreelist(file io.ReaderAt, meta Meta, used PageSet) (first uint64, list []byte) {
	size, free := uint64(len(meta)), freePages(meta, used)
	pages := (pageHeader+(uint64(len(free))+1)*pageIDBytes)/size + 1
	old, oldPages := meta.freelistPages(file)
	first = meta.get(metaPages)
	for i := 0; i+int(pages) <= len(free); i++ {
		if id := free[i]; free[i+int(pages)-1] == id+pages-1 && (id+pages <= old || id >= old+oldPages) {
			first, free = id, append(free[:i], free[i+int(pages):]...)
			break
		}
	}
	list = make([]byte, pages*size)
	copy(list, encodeFreelist(first, pages, free))
	return first, list
}

// encodeFreelist returns a freelist without the padding of its last page.
func encodeFreelist(id, pages uint64, free []uint64) []byte {
	order := binary.NativeEndian
	data := order.AppendUint64(make([]byte, 0, pageHeader+(1+len(free))*pageIDBytes), id)
	data = order.AppendUint16(data, freelistFlag)
	data = order.AppendUint16(data, uint16(min(len(free), longFreelist)))
	data = order.AppendUint32(data, uint32(pages-1))
	if len(free) >= longFreelist {
		data = order.AppendUint64(data, uint64(len(free)))
	}
	for _, id := range free {
		data = order.AppendUint64(data, id)
	}
	return data
}
