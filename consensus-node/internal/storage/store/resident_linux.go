package store

import "syscall"

// forgetPages drops the mapped pages from the process's resident set. They stay in the page cache
// and are mapped again on the next read. Startup reads every page once, which would otherwise leave
// them all resident. Commits do not call it: that would free no memory, and reads would fault the pages in again.
func (f *file) forgetPages() { f.advise(syscall.MADV_DONTNEED, uintptr(f.mapBytes)) }

// forgetBefore is forgetPages for the pages below address, or for all pages if address is outside
// the memory map.
func (f *file) forgetBefore(address uintptr) {
	f.advise(syscall.MADV_DONTNEED, min(address-f.db.Info().Data, uintptr(f.mapBytes)))
}

// readAround enables or disables kernel readahead on the memory map.
func (f *file) readAround(around bool) {
	if around {
		f.advise(syscall.MADV_NORMAL, uintptr(f.mapBytes))
	} else {
		f.advise(syscall.MADV_RANDOM, uintptr(f.mapBytes))
	}
}

// prefetch starts to read part of the memory map from the disk, unless it is cached. Failures are harmless and ignored.
func (f *file) prefetch(address, bytes uintptr) {
	if start := f.db.Info().Data; address >= start && address+bytes <= start+uintptr(f.mapBytes) {
		_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, address, bytes, syscall.MADV_WILLNEED)
	}
}

// advise calls madvise on the first bytes of the memory map. Failures are harmless and ignored.
func (f *file) advise(advice, bytes uintptr) {
	if info := f.db.Info(); info.Data != 0 {
		_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, info.Data, bytes, advice)
	}
}
