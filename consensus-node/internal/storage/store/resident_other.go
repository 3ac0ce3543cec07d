//go:build !linux

package store

// forgetPages is a no-op on this platform.
func (f *file) forgetPages() {}

// forgetBefore is a no-op on this platform.
func (f *file) forgetBefore(uintptr) {}

// readAround is a no-op on this platform.
func (f *file) readAround(bool) {}

// prefetch is a no-op on this platform.
func (f *file) prefetch(_, _ uintptr) {}
