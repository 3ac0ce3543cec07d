package dev

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"github.com/holdfastdb/holdfast/internal/cmdline"
)

// runGuard is the guard process. Its argument is the descriptor of its socket.
//
// It carries out orders until the socket is closed, which also happens if the dev process is killed.
// It then kills what the command has left running, and deletes the data. It waits for all its
// children in this one goroutine, so a pid that it signals cannot have been reused.
func runGuard(args []string) error {
	socket, err := inheritedSocket(args)
	if err != nil {
		return err
	}
	runtime.LockOSThread() // Linux kills the command when the thread that started it exits
	adoptOrphans()
	notify(make(chan os.Signal, 1)) // only the dev process ends the guard
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	orders, results := receive(socket), gob.NewEncoder(socket)

	var dir string
	var command int // the pid, while it runs
	for {
		select {
		case <-exits:
			if code, exited := reap(command); exited {
				command = 0
				killChildren()
				_ = results.Encode(exitError{Code: code}) // fails only if the dev process is gone
			}
		case o, open := <-orders:
			switch {
			case !open:
				if command != 0 {
					_ = syscall.Kill(command, syscall.SIGKILL)
				}
				killChildren()
				return os.RemoveAll(dir)
			case o.Remove != "":
				dir = o.Remove
			case o.Path != "":
				if command, err = startCommand(o); err != nil {
					_ = results.Encode(cannotRun(o.Args[0], err))
				}
			case command != 0:
				_ = syscall.Kill(command, syscall.Signal(o.Signal))
			}
		}
	}
}

func inheritedSocket(args []string) (*os.File, error) {
	if len(args) == 1 {
		fd, _ := strconv.Atoi(args[0])
		if _, err := syscall.Getsockname(fd); err == nil && fd > syscall.Stderr {
			syscall.CloseOnExec(fd)
			return os.NewFile(uintptr(fd), "guard socket"), nil
		}
	}
	return nil, cmdline.BadInput("only holdfast dev itself runs %s", guardCommand)
}

// receive returns the orders from the socket. The channel is closed when the socket is.
func receive(socket *os.File) <-chan order {
	orders := make(chan order)
	go func() {
		defer close(orders)
		for decoder := gob.NewDecoder(socket); ; {
			var o order
			if decoder.Decode(&o) != nil {
				return
			}
			orders <- o
		}
	}()
	return orders
}

// startCommand puts the command into the process group of the dev process, where it can use the
// terminal and gets Ctrl-C and Ctrl-Z.
func startCommand(o order) (pid int, _ error) {
	attributes := &syscall.SysProcAttr{Setpgid: true, Pgid: o.Group}
	prepareCommand(attributes)
	return syscall.ForkExec(o.Path, o.Args, &syscall.ProcAttr{Env: o.Env, Files: []uintptr{0, 1, 2}, Sys: attributes})
}

// reap collects all children that have exited. If the command is among them, it returns its exit code.
func reap(command int) (code int, exited bool) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case err != nil || pid <= 0:
			return code, exited
		case pid == command && status.Signaled():
			code, exited = signalCodeBase+int(status.Signal()), true
		case pid == command:
			code, exited = status.ExitStatus(), true
		}
	}
}

// killChildren kills and collects the children of this process, then the orphans that it has adopted
// from them, and so on. It skips those of other users.
func killChildren() {
	for {
		var killed []int
		for _, pid := range children() {
			if syscall.Kill(pid, syscall.SIGKILL) == nil {
				killed = append(killed, pid)
			}
		}
		if len(killed) == 0 {
			return
		}
		for _, pid := range killed {
			_, _ = syscall.Wait4(pid, nil, 0, nil)
		}
	}
}

// findProgram returns the path of the command's program, as a shell would find it.
func findProgram(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return "", cannotRun(name, errors.Unwrap(err))
	}
	return path, nil
}

// cannotRun returns a shell's exit code for a program that does not start.
func cannotRun(name string, err error) exitError {
	const notExecutable, notFound = 126, 127
	failed := exitError{Code: notExecutable, Text: fmt.Sprintf("cannot run %q: %v", name, err)}
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		failed.Code = notFound
	}
	return failed
}
