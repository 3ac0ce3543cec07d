package await

import "sync/atomic"

// Value holds a value that readers load without locking, and whose replacement they can wait for. The zero Value
// holds the zero T. It is safe for concurrent use, but writers that derive a value from the current one need a lock.
type Value[T any] struct{ current atomic.Pointer[version[T]] }

// version is one value of a Value.
type version[T any] struct {
	value    T
	replaced chan struct{}
}

// Load returns the current value.
func (v *Value[T]) Load() (value T) {
	if current := v.current.Load(); current != nil {
		return current.value
	}
	return value
}

// Watch returns the current value, and a channel that the next Store closes. It can be passed to Until.
func (v *Value[T]) Watch() (T, <-chan struct{}) {
	if v.current.Load() == nil {
		v.current.CompareAndSwap(nil, &version[T]{replaced: make(chan struct{})})
	}
	current := v.current.Load()
	return current.value, current.replaced
}

// Store replaces the value and wakes its watchers, even if the new value equals the old one.
func (v *Value[T]) Store(value T) {
	if old := v.current.Swap(&version[T]{value, make(chan struct{})}); old != nil {
		close(old.replaced)
	}
}
