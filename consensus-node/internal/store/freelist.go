package store

import (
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
	"time"

	"go.etcd.io/bbolt"
)

// bbolt's layout of meta and freelist pages; see also pages.go.
const (
	freelistFlag = 0x10
	// longFreelist as the element count means that the first element holds the count.
	longFreelist = 0xffff
	pageIDBytes  = 8
	noFreelist   = math.MaxUint64

	// Offsets in a meta page.
	metaFreelist = pageHeader + 32
	metaPages    = pageHeader + 40
	metaTx       = pageHeader + 48
	metaChecksum = pageHeader + 56
)

// pageSet is a bitmap of page IDs.
type pageSet []uint64

func (s pageSet) has(id uint64) bool { return s[id/64]&(1<<(id%64)) != 0 }

func (s pageSet) add(id uint64) { s[id/64] |= 1 << (id % 64) }

// metaPage is one of the two pages that describe a committed transaction.
type metaPage []byte

func (m metaPage) get(at int) uint64 { return binary.NativeEndian.Uint64(m[at:]) }

func (m metaPage) set(at int, v uint64) { binary.NativeEndian.PutUint64(m[at:], v) }

func (m metaPage) checksum() uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write(m[pageHeader:metaChecksum]) // cannot fail
	return sum.Sum64()
}

// advance turns m into the meta page of the next transaction, with the given freelist and at least that many pages.
func (m metaPage) advance(freelist, pages uint64) {
	tx := m.get(metaTx) + 1
	m.set(0, tx%2)
	m.set(metaFreelist, freelist)
	m.set(metaPages, max(m.get(metaPages), pages))
	m.set(metaTx, tx)
	m.set(metaChecksum, m.checksum())
}

// readMetaPage returns the meta page that bbolt uses: the valid one with the higher transaction ID.
func readMetaPage(file io.ReaderAt, pageSize int) (newest metaPage, bothValid bool, err error) {
	both := make([]byte, 2*pageSize)
	if _, err := file.ReadAt(both, 0); err != nil {
		return nil, false, err
	}
	valid := slices.DeleteFunc([]metaPage{both[:pageSize], both[pageSize:]}, func(m metaPage) bool { return m.checksum() != m.get(metaChecksum) })
	if len(valid) == 0 {
		return nil, false, errors.New("meta pages 0 and 1 are both invalid")
	}
	return slices.MaxFunc(valid, func(a, b metaPage) int { return cmp.Compare(a.get(metaTx), b.get(metaTx)) }), len(valid) == 2, nil
}

// freelistPages returns the pages that hold the stored freelist. There are none if it is missing or unreadable.
func (m metaPage) freelistPages(file io.ReaderAt) (first, pages uint64) {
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

// storeFreelist commits an empty transaction that writes bbolt's freelist. b must be the latest committed state,
// and no commit may follow.
func (b *base) storeFreelist() (err error) {
	f := b.file
	f.db.NoFreelistSync = false
	damage := f.guard(func() {
		err = f.db.Update(func(tx *bbolt.Tx) error { return f.checkFollows(tx, b.tx.ID()) })
	})
	return errors.Join(damage, err)
}

// writeFreelist stores the complement of found.used as the freelist of the closed database at path. Otherwise
// bbolt would derive it by reading all pages several more times, and it has no API to supply one.
//
// The write follows bbolt's commit protocol, so a crash leaves the old or the new transaction, which have the same
// content.
func writeFreelist(path string, found survey, opts Options) (err error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := lockExclusively(file, opts.LockTimeout); err != nil {
		return err
	}
	meta, bothValid, err := readMetaPage(file, found.pageSize)
	// The transaction of an invalid meta page may be the newer one. A repair needs it if the start is refused.
	if err != nil || !bothValid || meta.get(metaTx) != uint64(found.tx) {
		return err
	}
	sync := file.Sync
	if opts.NoSync {
		sync = func() error { return nil }
	} else if err := confirmRoots(path, found.pageSize); err != nil { // the previous transaction is about to be overwritten
		return err
	}
	size := int64(len(meta))
	first, list := planFreelist(file, meta, found.used)
	switch _, err := file.WriteAt(list, int64(first)*size); {
	case errors.Is(err, syscall.ENOSPC): // bbolt must then rebuild the list, because a stored one was not checked
		meta.advance(noFreelist, 0)
	case err != nil:
		return fmt.Errorf("write the freelist: %w", err)
	default:
		meta.advance(first, first+uint64(int64(len(list))/size))
	}
	if err := sync(); err != nil {
		return err
	}
	if _, err := file.WriteAt(meta, int64(meta.get(0))*size); err != nil {
		return fmt.Errorf("write the meta page: %w", err)
	}
	return sync()
}

// lockExclusively takes the lock that bbolt takes for writing, or returns ErrInUse after timeout.
func lockExclusively(file *os.File, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; time.Sleep(timeout / 20) {
		err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		if time.Now().After(deadline) {
			return ErrInUse
		}
	}
}

// planFreelist returns the ID and the content of the freelist's pages. They take the first free pages that fit,
// except those of a previously stored freelist, or else extend the file.
func planFreelist(file io.ReaderAt, meta metaPage, used pageSet) (first uint64, list []byte) {
	size, end := uint64(len(meta)), meta.get(metaPages)
	var free []uint64
	for id := uint64(firstPage); id < end; id++ {
		if !used.has(id) {
			free = append(free, id)
		}
	}
	pages := (pageHeader+(uint64(len(free))+1)*pageIDBytes)/size + 1
	old, oldPages := meta.freelistPages(file)
	first = end
	for i := 0; i+int(pages) <= len(free); i++ {
		if id := free[i]; free[i+int(pages)-1] == id+pages-1 && (id+pages <= old || id >= old+oldPages) {
			first, free = id, append(free[:i], free[i+int(pages):]...)
			break
		}
	}
	return first, encodeFreelist(first, pages, size, free)
}

func encodeFreelist(id, pages, pageSize uint64, free []uint64) []byte {
	order := binary.NativeEndian
	data := order.AppendUint64(make([]byte, 0, pages*pageSize), id)
	data = order.AppendUint16(data, freelistFlag)
	data = order.AppendUint16(data, uint16(min(len(free), longFreelist)))
	data = order.AppendUint32(data, uint32(pages-1))
	if len(free) >= longFreelist {
		data = order.AppendUint64(data, uint64(len(free)))
	}
	for _, id := range free {
		data = order.AppendUint64(data, id)
	}
	return data[:pages*pageSize]
}
