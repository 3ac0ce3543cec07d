package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
)

// run is one execution of a process, from start to exit.
type run struct {
	child Child
	pid   int
	over  atomic.Bool   // set when the process has exited
	done  chan struct{} // closed once the output is flushed and the exit is reported
	err   error         // result of child.Wait; valid once over is set or done is closed
}

// pipeWait is how long to wait for output after a process exits, in case one of its children keeps
// the pipe open.
const pipeWait = 2 * time.Second

// begin starts the process and calls ended when it exits. Canceling life kills it.
func begin(life context.Context, launcher Launcher, p Process, out *output, ended func(*run)) (*run, error) {
	if err := prepare(p); err != nil {
		return nil, err
	}
	w := &prefixed{out: out, prefix: p.Name}
	cmd := exec.CommandContext(life, p.Path, p.Args...)
	cmd.Stdout, cmd.Stderr = w, w // the same writer, so exec uses one pipe and one goroutine
	cmd.Env = append(os.Environ(), p.Env...)
	cmd.SysProcAttr = ChildAttributes()
	cmd.WaitDelay = pipeWait
	r, launched := &run{done: make(chan struct{})}, make(chan error)
	go func() {
		// Linux sends the parent-death signal when the parent thread exits, not the parent process, so
		// this goroutine keeps its thread until the child has exited.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		child, err := launcher.Launch(cmd)
		if err != nil {
			launched <- err
			return
		}
		r.child, r.pid = child, child.PID()
		close(launched)
		r.err = child.Wait()
		w.flush()
		r.over.Store(true) // before ended reports that the process can be restarted
		ended(r)
		close(r.done)
	}()
	if err := <-launched; err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	return r, nil
}

// prepare creates the process's directory and writes its files.
func prepare(p Process) error {
	if p.Dir != "" {
		if err := os.MkdirAll(p.Dir, 0o700); err != nil {
			return fmt.Errorf("create the directory of %s: %w", p.Name, err)
		}
	}
	for path, text := range p.Files {
		if old, err := os.ReadFile(path); err == nil && string(old) == text { // another process may be reading it
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return fmt.Errorf("write a file for %s: %w", p.Name, err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return fmt.Errorf("write a file for %s: %w", p.Name, err)
		}
	}
	return nil
}

// running reports whether the process has started and not yet exited.
func (r *run) running() bool { return r != nil && !r.over.Load() }

// signal sends s to the process. It is not an error if the process has already exited.
func (r *run) signal(s os.Signal) error {
	if err := r.child.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// end returns once the process has exited. It sends SIGTERM unless ctx is done, and SIGKILL once it is.
func (r *run) end(ctx context.Context) {
	if ctx.Err() == nil {
		_ = r.signal(syscall.SIGTERM)
		_ = r.signal(syscall.SIGCONT) // a stopped process must resume to handle SIGTERM
	}
	select {
	case <-r.done:
	case <-ctx.Done():
		_ = r.signal(syscall.SIGKILL)
		<-r.done
	}
}

// how describes how the process exited.
func (r *run) how() string {
	if r.err == nil {
		return "exit status 0"
	}
	return r.err.Error()
}
