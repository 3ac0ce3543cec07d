package codec

import (
	"math/bits"
	"sync"

	"google.golang.org/grpc/mem"
)

// This file provides a pool of reusable byte slices.
//
// Allocating a new buffer for each multi-megabyte response triggers a garbage collection every few
// responses and inflates the heap in between. A Pool reuses the buffer of a response that has been
// sent for the next one.

// Slices of 1 KiB to 16 MiB are pooled. Smaller ones are cheap to allocate, and larger ones would
// retain too much memory.
const (
	lentMin = 1 << 10
	lentMax = 1 << 24
	// There are steps size classes between each power of two and the next.
	stepBits = 2
	steps    = 1 << stepBits
	classes  = 14*steps + 1
)

// Pool is a pool of byte slices, safe for concurrent use. The zero value is ready to use. A nil
// Pool allocates every slice and retains none.
type Pool struct {
	// classes[i] holds *[]byte values with a capacity of at least sizeOf(i). The garbage collector
	// frees those that stay unused.
	classes [classes]sync.Pool
}

var _ mem.BufferPool = (*Pool)(nil)

// Take returns an empty slice with a capacity of at least n bytes. The backing array is not zeroed.
// The caller owns the slice.
func (p *Pool) Take(n int) []byte {
	if p == nil || !Lent(n) {
		return make([]byte, 0, n)
	}
	class := classOf(n)
	if sizeOf(class) < n {
		class++
	}
	if b, ok := p.classes[class].Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, sizeOf(class))
}

// Get returns a zeroed slice of the given length. It implements mem.BufferPool.
func (p *Pool) Get(length int) *[]byte {
	b := p.Take(length)[:length]
	clear(b)
	return &b
}

// Put adds a slice to the pool. The slice need not have come from the pool, and must not be used
// afterwards. It implements mem.BufferPool.
func (p *Pool) Put(b *[]byte) {
	if p == nil || !Lent(cap(*b)) {
		return
	}
	p.classes[classOf(cap(*b))].Put(b)
}

// Lent reports whether slices of n bytes are pooled, and therefore worth passing to Put.
func Lent(n int) bool { return n >= lentMin && n <= lentMax }

// classOf returns the largest class whose size does not exceed n. Lent(n) must be true.
func classOf(n int) int {
	octave := bits.Len(uint(n)) - 1
	return (octave-bits.Len(lentMin)+1)<<stepBits + n>>(octave-stepBits)&(steps-1)
}

// sizeOf returns the size of a class in bytes.
func sizeOf(class int) int {
	return (steps + class&(steps-1)) << (class >> stepBits) * (lentMin >> stepBits)
}
