package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
)

// indexSuffix is the suffix of the index file, which CloseWithIndex writes beside a large database and Open
// consumes. It is a cache: Open ignores one that is incomplete, damaged, of another layout or of another
// state of the database. It holds an indexHeader, the blocks of a keyIndex, each after its length as a
// uint32, an empty block, and the CRC-32C of all that. Integers are little-endian.
const indexSuffix = ".index"

// indexMagic identifies the layout of the index file.
const indexMagic = 0x31_58_44_4e_49_46_48 // "HFINDX1"

type indexHeader struct {
	Magic    uint64
	Database fingerprint
	Sum      revisionSum
}

// fingerprint identifies one state of a database file. Any write to the file changes ModifiedNs.
type fingerprint struct {
	Tx, Bytes, ModifiedNs int64
	// Freelist is the CRC of the stored freelist, which bbolt trusts.
	Freelist uint32
}

func fingerprintOf(file *os.File, tx *bbolt.Tx) (fingerprint, error) {
	info, err := file.Stat()
	if err != nil {
		return fingerprint{}, err
	}
	meta, _, err := boltfile.ReadMeta(file, tx.DB().Info().PageSize)
	if err != nil {
		return fingerprint{}, err
	}
	freelist := meta.Freelist(file)
	if freelist.Size() == 0 {
		return fingerprint{}, errors.New("the database has no stored freelist")
	}
	sum := crc32.New(castagnoli)
	_, err = io.Copy(sum, freelist)
	return fingerprint{Tx: int64(tx.ID()), Bytes: info.Size(), ModifiedNs: info.ModTime().UnixNano(), Freelist: sum.Sum32()}, err
}

// loadIndexFile returns the content of the index file if it describes the database as tx sees it.
func loadIndexFile(database *os.File, tx *bbolt.Tx) (_ *keyIndex, _ revisionSum, ok bool) {
	file, err := os.Open(database.Name() + indexSuffix)
	if err != nil {
		return nil, revisionSum{}, false
	}
	defer file.Close()
	sum := crc32.New(castagnoli)
	in := io.TeeReader(file, sum)
	var header indexHeader
	info, err := file.Stat()
	if err != nil {
		return nil, revisionSum{}, false
	}
	now, err := fingerprintOf(database, tx)
	if err != nil || binary.Read(in, binary.LittleEndian, &header) != nil || header.Magic != indexMagic || header.Database != now {
		return nil, revisionSum{}, false
	}
	index := &keyIndex{}
	for {
		var size uint32
		if binary.Read(in, binary.LittleEndian, &size) != nil || int64(size) > info.Size() {
			return nil, revisionSum{}, false
		}
		if size == 0 {
			break
		}
		block := make([]byte, size)
		if _, err := io.ReadFull(in, block); err != nil {
			return nil, revisionSum{}, false
		}
		index.blocks = append(index.blocks, block)
	}
	var stored uint32
	ok = binary.Read(file, binary.LittleEndian, &stored) == nil && stored == sum.Sum32()
	return index, header.Sum, ok
}

// Index lists the changes that the caller holds in memory; see mvcc.View.EachChange.
type Index interface {
	EachChange(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) bool)
}

// closeReserve is the part of Close's time limit that is not spent on the index.
const closeReserve = 2 * time.Second

// saveIndex writes the index file if the database is large and intact. The committer must have stopped. It returns
// an error only if the database itself could not be written.
func (s *Store) saveIndex(ctx context.Context, source Index) error {
	s.commitMu.Lock() // excludes an install
	defer s.commitMu.Unlock()
	s.mu.Lock()
	b, closed, failed := s.base.Load(), s.view.Load() == nil, s.err != nil
	s.mu.Unlock()
	if closed || failed || b.size < s.opts.LargeBytes || b.file.damage.Load() != nil {
		return nil
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-closeReserve))
		defer cancel()
	}
	err := ctx.Err()
	if err == nil {
		if err = b.file.commitSeal(b.seal, b.tx.ID()); err != nil && !lacksSpace(err) {
			return fmt.Errorf("commit the freelist to %s: %w", s.path, err)
		}
	}
	if err = cmp.Or(err, s.opts.Pins.Check()); err == nil {
		err = b.file.db.View(func(tx *bbolt.Tx) error { return b.file.writeIndexFile(ctx, tx, b.seal.Sum.Revisions, source) })
	}
	if err != nil {
		s.opts.Logger.Info("the key index was not saved, so the next start reads the whole database", "reason", err)
		_ = s.opts.Pins.Remove(s.path + indexSuffix) // Open ignores a partial file
	}
	return nil
}

// writeIndexFile does not sync the file, because its checksum reveals one that a power failure cut short.
func (f *file) writeIndexFile(ctx context.Context, tx *bbolt.Tx, sum revisionSum, source Index) (err error) {
	state, err := fingerprintOf(f.handle, tx)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(f.path+indexSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	crc := crc32.New(castagnoli)
	out := io.MultiWriter(file, crc)
	if err := binary.Write(out, binary.LittleEndian, indexHeader{Magic: indexMagic, Database: state, Sum: sum}); err != nil {
		return err
	}
	keys, err := writeBlocks(ctx, out, source)
	if err != nil {
		return err
	}
	if keys != sum.Keys {
		return errors.New("it differs from the stored revisions, as it does during a compaction")
	}
	return binary.Write(file, binary.LittleEndian, crc.Sum32())
}

// writeBlocks encodes source one block at a time, and returns revisionSum.Keys of its revisions.
func writeBlocks(ctx context.Context, out io.Writer, source Index) (keys uint64, err error) {
	write := func(block []byte) {
		if err = cmp.Or(err, ctx.Err(), binary.Write(out, binary.LittleEndian, uint32(len(block)))); err == nil {
			_, err = out.Write(block)
		}
	}
	var index keyIndex
	var key []byte
	source.EachChange(func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) bool {
		key = mvcc.AppendBucketKey(key[:0], rev, tombstone)
		keys += uint64(crc32.Checksum(key, castagnoli))
		if index.add(rev, tombstone, kv); len(index.blocks) > 1 {
			write(index.blocks[0])
			index.blocks = slices.Delete(index.blocks, 0, 1)
		}
		return err == nil
	})
	for _, block := range append(index.blocks, nil) {
		write(block)
	}
	return keys, err
}

// VerifySkipped checks the whole database if Open did not, because it found an index file. It reports whether
// it did so, and returns the errors of DBSnapshot.Verify.
func (s *Store) VerifySkipped(ctx context.Context) (bool, error) {
	if !s.currentFile().opened.skipped {
		return false, nil
	}
	return true, s.verifyCurrent(ctx)
}
