package store

import (
	"fmt"
	"runtime/debug"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// This file turns the panics that a damaged page causes into errors. A panic that is a bug continues,
// and ends the process as it would anywhere else. Calling that damage would make an operator, or
// automatic membership, discard intact data.

// guard runs work, which uses the memory map of b's file. If work panics, guard checks the file. It
// returns the damage that it finds, which Store.Damage reports too, and otherwise continues the panic.
func (b *base) guard(work func()) (err error) {
	before := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(before)
		if p := recover(); p != nil {
			if err = b.findDamage(); err == nil {
				panic(p)
			}
		}
	}()
	work()
	return nil
}

// findDamage reads the file up to the first damage, which it records and returns. Concurrent callers
// share that result.
func (b *base) findDamage() error {
	f := b.file
	f.findingDamage.Lock()
	defer f.findingDamage.Unlock()
	if err := f.knownDamage(); err != nil {
		return err
	}
	if _, _, err := boltfile.ReadMeta(f.handle, f.pageBytes); err != nil {
		return f.markDamaged(err)
	}
	a, err := verify(f.handle, b.tx, nil)
	if err == nil {
		err = b.compare(a)
	}
	if err != nil {
		return f.markDamaged(err)
	}
	return nil
}

// recoverDamage returns a function to defer where no base exists to check the file, so that only the
// origin of a panic can decide. It converts a panic that shows damage into ErrCorrupt.
func recoverDamage(path string, err *error) func() {
	return onDamagePanic(func(cause error) { *err = damaged(path, cause) })
}

// recoverUnreadable is recoverDamage with ErrUnreadable.
func recoverUnreadable(path string, err *error) func() {
	return onDamagePanic(func(cause error) { *err = fmt.Errorf("%s: %w (%w)", path, ErrUnreadable, cause) })
}

// onDamagePanic returns a function to defer that passes a panic to report if it shows damage, and
// continues any other panic.
func onDamagePanic(report func(cause error)) func() {
	before := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(before)
		p := recover()
		if p == nil {
			return
		}
		if !schema.PanicShowsDamage(p) {
			panic(p)
		}
		report(fmt.Errorf("%v", p))
	}
}
