// Package progress reports the progress of a long command: as a bar on a terminal, and as log lines
// otherwise.
package progress

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/term"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// Unit is what a task counts. Any plural noun works; Bytes is printed in KiB, MiB and so on.
type Unit string

// Common units.
const (
	Bytes     Unit = "bytes"
	Keys      Unit = "keys"
	Revisions Unit = "revisions"
)

const (
	drawEvery = 100 * time.Millisecond
	logEvery  = 5 * time.Second
	barCells  = 20
)

// Reporter starts tasks. A nil Reporter reports nothing.
type Reporter struct {
	terminal io.Writer // nil if progress is logged
	logger   *slog.Logger
}

// New returns a Reporter that draws on w if it is a terminal, and otherwise logs to logger.
func New(w io.Writer, logger *slog.Logger) *Reporter {
	r := &Reporter{logger: logger}
	if IsTerminal(w) {
		r.terminal = w
	}
	return r
}

// IsTerminal reports whether w is a terminal that can redraw a line.
func IsTerminal(w io.Writer) bool {
	file, ok := w.(interface{ Fd() uintptr })
	return ok && term.IsTerminal(int(file.Fd())) && os.Getenv("TERM") != "dumb"
}

// Task is one step of a command. Its methods are cheap and safe for concurrent use.
type Task struct {
	name        string
	unit        Unit
	done, total atomic.Int64
	stop        func()
}

// Start begins a task, such as "downloading the snapshot". A total of 0 means unknown. The caller
// must call End before it starts another task or prints a result.
func (r *Reporter) Start(name string, unit Unit, total int64) *Task {
	t := &Task{name: name, unit: unit, stop: func() {}}
	t.total.Store(total)
	if r == nil {
		return t
	}
	ended := make(chan struct{})
	var reporting sync.WaitGroup
	reporting.Go(func() { r.report(t, ended) })
	t.stop = sync.OnceFunc(func() { close(ended); reporting.Wait() })
	return t
}

// Add adds to the amount done.
func (t *Task) Add(n int64) { t.done.Add(n) }

// Set sets the amount done and the total.
func (t *Task) Set(done, total int64) { t.total.Store(total); t.done.Store(done) }

// Write counts the bytes of p as done.
func (t *Task) Write(p []byte) (int, error) { t.Add(int64(len(p))); return len(p), nil }

// End reports the final amount. Further calls do nothing.
func (t *Task) End() { t.stop() }

func (r *Reporter) report(t *Task, ended <-chan struct{}) {
	every := logEvery
	show := func() { r.logger.Info(t.name, "done", t.done.Load(), "total", t.total.Load(), "unit", string(t.unit)) }
	if r.terminal != nil {
		every, show = drawEvery, func() { fmt.Fprintf(r.terminal, "\r%s\x1b[K", t.line()) }
		defer fmt.Fprintln(r.terminal)
	}
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			show()
		case <-ended:
			show()
			return
		}
	}
}

func (t *Task) line() string {
	done, total := t.done.Load(), t.total.Load()
	amount, suffix := func(n int64) string { return fmt.Sprint(n) }, " "+string(t.unit)
	if t.unit == Bytes {
		amount, suffix = func(n int64) string { return humanize.IBytesN(uint64(n), 3) }, ""
	}
	if total <= 0 {
		return t.name + " " + amount(done) + suffix
	}
	share := min(max(float64(done)/float64(total), 0), 1)
	bar := strings.Repeat("=", int(share*barCells))
	return fmt.Sprintf("%s [%-*s] %3d%% %s/%s", t.name, barCells, bar, int(share*100), amount(done), amount(total)+suffix)
}

// StartKeys is Start for history.Options.Progress.
func (r *Reporter) StartKeys(name string, total int64) history.Task {
	return r.Start(name, Keys, total)
}
