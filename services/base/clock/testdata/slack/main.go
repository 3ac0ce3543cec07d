// Command slack sets the timer slack to its argument, calls Slacken, and prints the timer slack of a thread
// that existed before the call.
package main

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

func main() {
	chosen, err := time.ParseDuration(os.Args[1])
	if err != nil {
		panic(err)
	}
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(chosen), 0); errno != 0 {
		panic(errno)
	}
	runtime.LockOSThread()
	done := make(chan struct{})
	go func() {
		clock.Slacken()
		close(done)
	}()
	<-done
	now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		panic(err)
	}
	fmt.Print(time.Duration(now))
}
