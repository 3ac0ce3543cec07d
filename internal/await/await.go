// Package await waits for a value that its owner replaces from time to time, such as the state of the cluster.
package await

import "context"

// Until returns the first value that done accepts, and true. If ctx ends first, it returns the last value that done
// refused, and false. current must return the newest value, and a channel that is closed when that is replaced.
func Until[T any](ctx context.Context, current func() (T, <-chan struct{}), done func(T) bool) (T, bool) {
	for {
		value, changed := current()
		if done(value) {
			return value, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return value, false
		}
	}
}
