//go:build simulation && !go1.28

package sim

import (
	"slices"
	_ "unsafe" // for go:linkname
)

// These are two tables of the Go runtime, both indexed by the reason for which a goroutine waits. Only their
// first entries are declared. Referring to them needs the linker flag -checklinkname=0. A later Go may
// have other tables, so the build constraint must agree with toolchain in executable.go.

//go:linkname waitReasons runtime.waitReasonStrings
var waitReasons [32]string

//go:linkname idleReasons runtime.isIdleInSynctest
var idleReasons [32]bool

// A bubble's time stands still while any goroutine waits for a mutex, because its holder could be outside.
// If the holder waits for a slow link or disk, or is frozen, that is a deadlock. The same happens in a select
// with a channel from outside, and every watch of clientv3 has one. A world is alone in its process, so it
// lets time pass.
func init() {
	waitForLocksDurably = func() {
		for _, reason := range []string{"sync.Mutex.Lock", "sync.RWMutex.RLock", "sync.RWMutex.Lock", "select"} {
			at := slices.Index(waitReasons[:], reason)
			if at < 0 {
				panic("sim: this version of Go has no wait reason " + reason + " among its first; update locks.go")
			}
			idleReasons[at] = true
		}
	}
}
