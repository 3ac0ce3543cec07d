package relay

import (
	"encoding/binary"
	"net"

	"golang.org/x/sys/unix"
)

// socketInode returns the inode of the IPv4 TCP socket with these addresses, or 0 if it is closed. It asks
// sock_diag(7) for that one socket; reading /proc/net/tcp takes over 10 ms of CPU time.
func socketInode(local, remote *net.TCPAddr) uint32 {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	request := struct {
		unix.NlMsghdr
		// inet_diag_req_v2
		Family, Protocol, _, _ uint8
		States                 uint32
		LocalPort, RemotePort  [2]byte
		Local, Remote          [16]byte
		Interface              uint32
		Cookie                 int64
	}{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, States: ^uint32(0), Cookie: -1}
	request.NlMsghdr = unix.NlMsghdr{Len: uint32(binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	binary.BigEndian.PutUint16(request.LocalPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(request.RemotePort[:], uint16(remote.Port))
	copy(request.Local[:], local.IP.To4())
	copy(request.Remote[:], remote.IP.To4())
	message, _ := binary.Append(nil, binary.NativeEndian, request) // the type has a fixed size
	if unix.Sendto(fd, message, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}) != nil {
		return 0
	}
	const typeOffset, inodeOffset = 4, unix.SizeofNlMsghdr + 68 // the latter in inet_diag_msg
	response := make([]byte, 1024)
	if _, err := unix.Read(fd, response); err != nil || binary.NativeEndian.Uint16(response[typeOffset:]) != unix.SOCK_DIAG_BY_FAMILY {
		return 0
	}
	return binary.NativeEndian.Uint32(response[inodeOffset:])
}
