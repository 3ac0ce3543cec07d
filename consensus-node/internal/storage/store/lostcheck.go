package store

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// LostRemedy is the advice for the operator of a member that has lost values.
const LostRemedy = "delete or overwrite the keys, then compact"

// Lost returns the lost values that are known and not compacted yet. They exist only after an operator has accepted
// changed data, because the checksum no longer shows the damage then. All other values stay readable.
func (s *Store) Lost() []LostValue {
	r, err := s.Reader()
	if err != nil {
		return nil
	}
	defer r.Close()
	return r.v.base.lost()
}

// CheckLost returns a LostError if Lost is not empty.
func (s *Store) CheckLost() error { return errorOfLost(s.Lost()) }

func errorOfLost(lost []LostValue) error {
	if len(lost) == 0 {
		return nil
	}
	return LostError(lost)
}

// VerifyValues checks that every compressed value of a snapshot that has passed Verify can be expanded, as a restore
// requires. Once a file has passed, its checksum is enough and later calls return at once. It returns a LostError,
// or the errors of Verify.
func (i *DBSnapshot) VerifyValues(ctx context.Context) error {
	if i.closed.Load() {
		return ErrClosed
	}
	if i.base.file.lost.Load() == nil {
		if err := i.base.searchLost(ctx.Err); err != nil {
			return err
		}
	}
	return errorOfLost(i.base.lost())
}

// searchLost records the lost values of b in its file. It ends early with the error of stopped, or with ErrClosed.
func (b *base) searchLost(stopped func() error) (err error) {
	var lost []LostValue
	l := b.lookup()
	defer b.lookups.Put(l)
	decoder := &compressed.Decoder{Find: l.find, Dictionaries: scanDictionaries}
	damage := b.guard(func() {
		if b.compressible {
			lost, err = findLost(b.keys, decoder, func() error {
				if b.file.ending.Load() {
					return ErrClosed
				}
				return stopped()
			})
		}
	})
	if err = cmp.Or(damage, err); err == nil {
		b.file.lost.Store(&lost)
	}
	return err
}

// lost returns those of the file's known lost values that b has.
func (b *base) lost() []LostValue {
	known := b.file.lost.Load()
	if known == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*known), func(v LostValue) bool {
		_, err := b.get(v.Revision)
		return errors.Is(err, ErrNoRevision)
	})
}

// searchLostAtStart searches a database whose changed data was accepted, by this start or by an earlier one whose
// lost values were not all compacted. A marker file remembers the latter.
func (b *base) searchLostAtStart() error {
	marker := b.file.path + lostSuffix
	if !exists(b.file.path+acceptSuffix) && !exists(marker) {
		return nil
	}
	if err := b.searchLost(func() error { return nil }); err != nil {
		return err
	}
	if len(b.lost()) == 0 {
		return removeStale(marker)
	}
	_ = os.WriteFile(marker, nil, 0o600) // a full disk must not prevent the start, and VerifyValues needs no marker
	return nil
}
