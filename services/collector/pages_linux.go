package collector

import (
	"reflect"
	"syscall"
)

// inHugePages asks the kernel to back the untouched parts of memory with huge pages. Calling end
// withdraws the request; otherwise the kernel would later refill huge pages that were mostly
// released. end may be called after the memory has been reused.
func inHugePages(memory []byte) (end func()) {
	at, size := reflect.ValueOf(memory).Pointer(), uintptr(len(memory))
	advise := func(advice uintptr) { _, _, _ = syscall.Syscall(syscall.SYS_MADVISE, at, size, advice) } // fails harmlessly without huge pages
	advise(syscall.MADV_HUGEPAGE)
	return func() { advise(syscall.MADV_NOHUGEPAGE) }
}
