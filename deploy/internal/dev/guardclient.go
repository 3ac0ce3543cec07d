package dev

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// guardCommand is the hidden argument with which `holdfast dev` becomes the guard.
const guardCommand = "__guard"

// order is a message to the guard. It has a directory, a command or a signal.
type order struct {
	// Remove is the directory to delete at the end.
	Remove string
	// Path, Args and Env describe the command, and Group is its process group.
	Path      string
	Args, Env []string
	Group     int
	// Signal is for the command.
	Signal int
}

// signalCodeBase plus the number of a signal is a shell's exit code for a program that the signal has ended.
const signalCodeBase = 128

// exitError sets the exit code of the process. It is also the guard's report of how the command has ended.
type exitError struct {
	Code int
	Text string // empty if the command has run
}

func (e exitError) Error() string   { return e.Text }
func (e exitError) ExitStatus() int { return e.Code }

// guard is the dev process's handle on the guard process; see runGuard.
type guard struct {
	process *exec.Cmd
	socket  *os.File
	orders  *gob.Encoder
}

// startGuard must run before any other child is started. The caller must call release.
func startGuard() (*guard, error) {
	self, err := ownProgram()
	if err != nil {
		return nil, err
	}
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, fmt.Errorf("start the guard process: %w", err)
	}
	// The guard inherits its end under the same number. ExtraFiles would replace a descriptor that the
	// user passes to the command, such as that of make's job server.
	syscall.CloseOnExec(ends[0])
	defer func() { _ = syscall.Close(ends[1]) }()
	adoptOrphans()
	g := &guard{socket: os.NewFile(uintptr(ends[0]), "guard socket"), process: &exec.Cmd{
		Path: self, Args: []string{"holdfast-guard", "dev", guardCommand, strconv.Itoa(ends[1])},
		Env:   slices.DeleteFunc(os.Environ(), isSetting), // the dev process has given the warnings about them
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true}, // it must survive a SIGKILL of the whole job
	}}
	g.orders = gob.NewEncoder(g.socket)
	if err := g.process.Start(); err != nil {
		return nil, errors.Join(fmt.Errorf("start the guard process: %w", err), g.socket.Close())
	}
	return g, nil
}

// send ignores the error from a guard that has been killed, which run and release notice.
func (g *guard) send(o order) { _ = g.orders.Encode(o) }

// run runs the command and passes signals on to it. It returns an exitError unless the exit code is 0.
func (g *guard) run(command order, signals <-chan os.Signal) error {
	command.Group = syscall.Getpgrp()
	g.send(command)
	result := make(chan error, 1)
	go func() {
		var exit exitError
		switch err := gob.NewDecoder(g.socket).Decode(&exit); {
		case err != nil:
			result <- fmt.Errorf("the guard process, which runs the command, has died: %w", err)
		case exit.Code != 0:
			result <- exit
		default:
			result <- nil
		}
	}()
	for {
		select {
		case err := <-result:
			return err
		case s := <-signals:
			if !fromKeyboard(s) {
				g.send(order{Signal: number(s)})
			}
		}
	}
}

// fromKeyboard reports whether the terminal has probably sent s, and therefore also to the command.
// Many programs skip their cleanup at a second Ctrl-C.
func fromKeyboard(s os.Signal) bool {
	if s != syscall.SIGINT && s != syscall.SIGQUIT {
		return false
	}
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer func() { _ = terminal.Close() }()
	foreground, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && foreground == syscall.Getpgrp()
}

func number(s os.Signal) int {
	n, _ := s.(syscall.Signal) // the only kind on Unix
	return int(n)
}

// release ends the guard. If that was killed, this process has adopted its children, and kills them.
func (g *guard) release() {
	_ = syscall.Shutdown(int(g.socket.Fd()), syscall.SHUT_WR)
	if g.process.Wait() != nil {
		killChildren()
	}
	_ = g.socket.Close()
}
