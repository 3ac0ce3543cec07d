package runner

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
)

// Launcher starts programs. Tests use their own to run them in simulated time.
type Launcher interface {
	// Launch is like cmd.Start.
	Launch(cmd *exec.Cmd) (Child, error)
}

// Child is a started program.
type Child interface {
	// PID returns a positive number that identifies this run.
	PID() int
	// Signal is like the method of os.Process.
	Signal(signal os.Signal) error
	// Wait is like the method of exec.Cmd. The error for an unsuccessful exit has the method Sys of
	// exec.ExitError.
	Wait() error
}

// System is the Launcher of real child processes.
type System struct{}

// Launch implements Launcher.
func (System) Launch(cmd *exec.Cmd) (Child, error) { return child{cmd}, cmd.Start() }

type child struct{ *exec.Cmd }

func (c child) PID() int { return c.Process.Pid }

func (c child) Signal(signal os.Signal) error { return c.Process.Signal(signal) }

// waitStatus returns how a process ended, from the result of Child.Wait. It returns false if that is unknown.
func waitStatus(err error) (status syscall.WaitStatus, ok bool) {
	if exit, failed := errors.AsType[interface {
		error
		Sys() any
	}](err); failed {
		status, ok = exit.Sys().(syscall.WaitStatus)
		return status, ok
	}
	return 0, err == nil || errors.Is(err, exec.ErrWaitDelay)
}
