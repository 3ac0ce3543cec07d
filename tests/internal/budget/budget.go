// Package budget bounds the rounds of a randomized test.
package budget

import (
	"iter"
	"time"
)

// Rounds counts from 0. It yields count rounds, so that a slow machine tests as much as a fast one. A long run
// passes the value of its flag -duration, and gets further rounds until that time has passed.
func Rounds(count int, duration time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		for round, began := 0, time.Now(); round < count || time.Since(began) < duration; round++ {
			if !yield(round) {
				return
			}
		}
	}
}
