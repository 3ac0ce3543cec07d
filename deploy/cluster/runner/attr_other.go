//go:build !linux

package runner

import "syscall"

// ChildAttributes returns attributes that put a child in its own process group, so that Ctrl-C
// reaches it only through the Runner, in the Runner's stop order.
func ChildAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
