package dev

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/process/command"
)

const (
	// guardCommand is the hidden argument with which `holdfast dev` becomes the guard, and guardSocket is
	// the guard's descriptor for its connection to the dev process.
	guardCommand = "__guard"
	guardSocket  = 3

	shell = "/bin/sh"
	// guardScript starts the guard in the background, so that it is no child of the command, which may wait
	// for all its children. The script also deletes the data if the guard is killed.
	guardScript = `{ "$1" dev ` + guardCommand + `; command -p rm -rf -- "$2"; } &`
)

// order describes a cluster to the guard.
type order struct {
	// PID is the dev process, whose exit ends the cluster.
	PID int
	// Dir is the directory for the data and the logs.
	Dir string
	// ForCommand is set if the dev process will become a command.
	ForCommand bool

	Members     int
	Port        int
	ListenAll   bool
	MemberFlags []string
	// Program is the name under which hints refer to holdfast.
	Program string
}

// report is a message from the guard: the members once they are ready, or why the cluster has ended.
type report struct {
	Members members
	Failure *command.ExitError
}

// guard is the dev process's handle on the guard process; see runGuard.
type guard struct {
	orders *json.Encoder
	// reports is closed when the guard has exited.
	reports chan report
}

// startGuard starts a guard that writes its messages to out.
func startGuard(o order, out *os.File) (*guard, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	defer withholdInherited()()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	syscall.CloseOnExec(ends[0])
	syscall.CloseOnExec(ends[1])
	ours, theirs := os.NewFile(uintptr(ends[0]), "guard socket"), os.NewFile(uintptr(ends[1]), "guard socket")
	defer func() { _ = theirs.Close() }()

	cmd := &exec.Cmd{
		Path: shell, Args: []string{"sh", "-c", guardScript, "sh", self, o.Dir},
		Env:    slices.DeleteFunc(os.Environ(), isSetting), // the dev process has given the warnings about them
		Stderr: out, ExtraFiles: []*os.File{theirs},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}, // signals for the job or from the terminal must not reach it
	}
	if _, missing := os.Stat(shell); missing == nil {
		err = cmd.Run()
	} else { // as in Holdfast's image
		cmd.Path, cmd.Args = self, []string{self, "dev", guardCommand}
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, ours.Close())
	}

	g := &guard{orders: json.NewEncoder(ours), reports: make(chan report)}
	_ = g.orders.Encode(o) // if the guard has died, reports is closed
	go func() {
		defer close(g.reports)
		for decoder := json.NewDecoder(ours); ; {
			var r report
			if decoder.Decode(&r) != nil {
				return
			}
			g.reports <- r
		}
	}()
	return g, nil
}

// withholdInherited keeps the descriptors above standard error from the processes that start before restore is
// called. A child that kept a descriptor which the user passes to the command would hold its lock or keep its
// pipe open. Nil entries in exec.Cmd.ExtraFiles would close them too, but need free descriptors above the highest.
func withholdInherited() (restore func()) {
	var inherited []int
	entries, _ := os.ReadDir("/dev/fd")
	for _, entry := range entries {
		fd, _ := strconv.Atoi(entry.Name())
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		if fd > syscall.Stderr && err == nil && flags&unix.FD_CLOEXEC == 0 {
			syscall.CloseOnExec(fd)
			inherited = append(inherited, fd)
		}
	}
	return func() {
		for _, fd := range inherited {
			_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0) // fails only for a closed descriptor
		}
	}
}

// next returns the members once they are ready, or the error that has ended the cluster. If a signal
// comes first, it returns that.
func (g *guard) next(signals <-chan os.Signal) (members, os.Signal, error) {
	select {
	case s := <-signals:
		return nil, s, nil
	case r, open := <-g.reports:
		switch {
		case !open:
			return nil, nil, fmt.Errorf("the process that runs the cluster (holdfast dev %s) has died", guardCommand)
		case r.Failure != nil:
			return nil, nil, *r.Failure
		}
		return r.Members, nil, nil
	}
}

// stop returns once the members and the guard have exited.
func (g *guard) stop() {
	_ = g.orders.Encode(true) // fails only if the guard has exited
	for range g.reports {     // until the channel is closed
	}
}
