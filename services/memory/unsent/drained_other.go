//go:build !linux

package unsent

import "net"

// drained returns 0, because only Linux reports the bytes that a peer has acknowledged.
func drained(net.Conn) int64 { return 0 }
