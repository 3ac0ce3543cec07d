//go:build !linux

package relay

import "net"

type names struct{}

func newNames() *names { return &names{} }

// Identifies reports whether connections can be attributed to processes. On this platform they all
// come from "".
func Identifies() bool { return false }

func (s *names) of(net.Addr) string { return "" }
