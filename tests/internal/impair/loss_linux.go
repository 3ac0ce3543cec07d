package impair

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// rescanEvery is how soon a new connection starts to lose packets.
const rescanEvery = 500 * time.Millisecond

// LosePackets drops a share of the packets, in both directions, of the IPv4 connections that the victims have
// with any of the processes, until ctx is done. The processes include the victims. A socket filter on the
// receiving side drops the packets, so TCP has to retransmit them.
func LosePackets(ctx context.Context, share float64, victims, processes []int) (err error) {
	const random = 0xfffff000 + 56 // SKF_AD_OFF + SKF_AD_RANDOM
	filter := program([]unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: random},
		{Code: unix.BPF_JMP | unix.BPF_JGE, K: uint32(share * math.MaxUint32), Jt: 1},
		{Code: unix.BPF_RET},
		{Code: unix.BPF_RET, K: math.MaxUint32},
	})
	for ; ctx.Err() == nil && err == nil; _ = clock.Pause(ctx, rescanEvery) {
		err = eachConnected(victims, processes, func(fd int) error {
			return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, filter)
		})
	}
	return errors.Join(err, eachConnected(victims, processes, func(fd int) error {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) // a new socket has no filter
		return nil
	}))
}

// socket is a duplicate of a process's socket, with its ports.
type socket struct{ pid, fd, local, remote int }

// eachConnected calls do with both ends of each connection between a victim and one of the processes.
func eachConnected(victims, processes []int, do func(fd int) error) (err error) {
	var all []socket
	for _, pid := range processes {
		sockets, failed := socketsOf(pid)
		all, err = append(all, sockets...), errors.Join(err, failed)
	}
	for _, s := range all {
		other := slices.IndexFunc(all, func(o socket) bool { return o.local == s.remote && o.remote == s.local })
		if err == nil && other >= 0 && (slices.Contains(victims, s.pid) || slices.Contains(victims, all[other].pid)) {
			err = do(s.fd)
		}
		_ = unix.Close(s.fd)
	}
	return err
}

// socketsOf returns the connected IPv4 sockets of a process. The caller closes them, also after an error.
func socketsOf(pid int) (sockets []socket, _ error) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, fmt.Errorf("open process %d: %w", pid, err)
	}
	defer unix.Close(process)
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	files, err := os.ReadDir(dir)
	for _, file := range files {
		if target, _ := os.Readlink(dir + file.Name()); !strings.HasPrefix(target, "socket:") {
			continue
		}
		number, _ := strconv.Atoi(file.Name())
		fd, err := unix.PidfdGetfd(process, number, 0)
		if errors.Is(err, unix.EBADF) { // closed meanwhile
			continue
		} else if err != nil {
			return sockets, fmt.Errorf("duplicate a socket of process %d: %w", pid, err)
		}
		if s := (socket{pid, fd, port(unix.Getsockname(fd)), port(unix.Getpeername(fd))}); s.remote != 0 {
			sockets = append(sockets, s)
		} else {
			_ = unix.Close(fd)
		}
	}
	return sockets, err
}

func port(address unix.Sockaddr, _ error) int {
	if inet, ok := address.(*unix.SockaddrInet4); ok {
		return inet.Port
	}
	return 0
}
