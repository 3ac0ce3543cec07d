package await

import "sync/atomic"

// This file keeps the highest of the numbers that several goroutines report, such as revisions.

// Highest is a number that starts at 0 and only rises. It is safe for concurrent use.
type Highest[T ~int64 | ~uint64] struct{ bits atomic.Uint64 }

// Load returns the highest number so far.
func (v *Highest[T]) Load() T { return T(v.bits.Load()) }

// Raise records a number, and returns the highest so far. It writes only if the number is a new maximum.
func (v *Highest[T]) Raise(number T) T {
	for {
		old := v.Load()
		if number <= old || v.bits.CompareAndSwap(uint64(old), uint64(number)) {
			return max(old, number)
		}
	}
}
