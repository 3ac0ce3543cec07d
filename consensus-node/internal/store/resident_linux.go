package store

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// forgetPages gives back the memory of the pages that were read: they stay in the kernel's cache, but count no longer as the process's.
// A start reads all of them once; the next read of a page maps it again.
func (f *file) forgetPages() { f.advise(syscall.MADV_DONTNEED, uintptr(f.mapBytes)) }

// forgetBefore is forgetPages for those before an address, and for all if that is not in the file's memory map.
func (f *file) forgetBefore(address uintptr) {
	f.advise(syscall.MADV_DONTNEED, min(address-f.db.Info().Data, uintptr(f.mapBytes)))
}

// readAround says whether the system is to read what lies around a page that it does not have in its cache.
func (f *file) readAround(around bool) {
	if around {
		f.advise(syscall.MADV_NORMAL, uintptr(f.mapBytes))
	} else {
		f.advise(syscall.MADV_RANDOM, uintptr(f.mapBytes))
	}
}

// advise tells the system what to do about the first bytes of the memory map. Where that fails all is as before.
func (f *file) advise(advice, bytes uintptr) {
	if info := f.db.Info(); info.Data != 0 {
		_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, info.Data, bytes, advice)
	}
}

// readAhead has the system read a part of the file into its cache, beside what the process does. It is advice too.
func readAhead(file *os.File, at, bytes int64) {
	_ = unix.Fadvise(int(file.Fd()), at, bytes, unix.FADV_WILLNEED)
}
