package runner

import "syscall"

// ChildAttributes returns attributes that put a child in its own process group, so that Ctrl-C
// reaches it only through the Runner, in the Runner's stop order. They also make the kernel kill
// the child when the thread that started it exits, so the caller must keep that thread alive with
// runtime.LockOSThread.
func ChildAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
