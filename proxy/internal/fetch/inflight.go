package fetch

import (
	"hash/maphash"
	"sync"
)

// InFlight counts the calls in progress by request. It does not allocate, so a call that has nothing to share
// can skip the Group and its goroutine. It is safe for concurrent use.
type InFlight struct {
	seed  maphash.Seed
	mu    sync.Mutex
	calls map[uint64]int
}

// NewInFlight returns an empty InFlight.
func NewInFlight() *InFlight { return &InFlight{seed: maphash.MakeSeed(), calls: map[uint64]int{}} }

// Hash returns the value under which a request is counted.
func (f *InFlight) Hash(request []byte) uint64 { return maphash.Bytes(f.seed, request) }

// Add changes the number of calls with the hash, and returns it.
func (f *InFlight) Add(hash uint64, change int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	calls := f.calls[hash] + change
	if calls == 0 {
		delete(f.calls, hash)
	} else {
		f.calls[hash] = calls
	}
	return calls
}
