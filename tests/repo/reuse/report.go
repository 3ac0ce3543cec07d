package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// result is the outcome of one command. cpu includes the processes that it has waited for.
type result struct {
	err       error
	wall, cpu time.Duration
	// log is printed before the result.
	log []byte
}

func timed(cmd *exec.Cmd) result {
	began := time.Now()
	r := result{err: cmd.Run()}
	r.wall = time.Since(began)
	if cmd.ProcessState != nil {
		r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return r
}

// report prints a line for each step, as go test does for a package. It is safe for concurrent use.
type report struct {
	mu  sync.Mutex
	out io.Writer
	// path names a file that gets a line too, or is empty.
	path string
}

func (r *report) reused(name string) error {
	return r.add("reused", name, result{}, fmt.Sprintf("ok  \t%s\t(reused: it has passed with these inputs)", name))
}

func (r *report) ran(name string, of result) error {
	word, status := "passed", "ok  "
	if of.err != nil {
		word, status = "failed", "FAIL"
	}
	line := fmt.Sprintf("%s\t%s\t%.1fs, %.1fs of CPU time", status, name, of.wall.Seconds(), of.cpu.Seconds())
	return r.add(word, name, of, line)
}

func (r *report) add(word, name string, of result, line string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, "%s%s\n", of.log, line)
	if r.path == "" {
		return nil
	}
	file, err := os.OpenFile(r.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "%s\t%.0f\t%.0f\t%s\n", word, of.wall.Seconds(), of.cpu.Seconds(), name)
	return errors.Join(err, file.Close())
}
