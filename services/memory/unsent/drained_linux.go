package unsent

import (
	"net"

	"golang.org/x/sys/unix"
)

// drained returns the bytes that the peer of a TCP connection has acknowledged, or 0 unless the kernel has more
// to send. Pings and watch events beside a stream that is not read therefore do not count. conn may be nil.
func drained(conn net.Conn) (bytes int64) {
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		conn = wrapper.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // fails only if the connection is closed
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.Notsent_bytes > 0 {
			bytes = int64(info.Bytes_acked)
		}
	})
	return bytes
}
