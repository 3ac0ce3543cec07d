package process

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// outputBytesMax limits the lines that wait for a slow reader.
	outputBytesMax = 1 << 20
	// flushTimeout limits how long an exiting process waits for that reader.
	flushTimeout = time.Second
)

// output writes lines to stdout or stderr in the background, so that a full pipe never blocks the
// goroutine that logs. Each Write is one line. Lines are dropped whole, and counted, when the queue
// is full or the write fails.
type output struct {
	w       io.Writer
	dropped atomic.Uint64

	mu    sync.Mutex
	lines [][]byte
	bytes int           // queued, including the line being written
	idle  chan struct{} // closed when the queue is empty; nil while no goroutine writes
}

// asOutput wraps w, unless it is an output already.
func asOutput(w io.Writer) *output {
	if o, ok := w.(*output); ok {
		return o
	}
	return &output{w: w}
}

// Fd returns the file descriptor that the output writes to, or an invalid one, so that a command can
// detect a terminal.
func (o *output) Fd() uintptr {
	if file, ok := o.w.(interface{ Fd() uintptr }); ok {
		return file.Fd()
	}
	return ^uintptr(0)
}

// Write queues one line. It never blocks and never fails.
func (o *output) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bytes >= outputBytesMax {
		o.dropped.Add(1)
		return len(line), nil
	}
	o.lines = append(o.lines, bytes.Clone(line))
	o.bytes += len(line)
	if o.idle == nil {
		o.idle = make(chan struct{})
		go o.drain()
	}
	return len(line), nil
}

// drain writes line by line: a short write to a pipe is atomic, so lines of stdout and stderr do
// not mix when both go to one pipe.
func (o *output) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.lines) > 0 {
		line := o.lines[0]
		o.lines[0], o.lines = nil, o.lines[1:]
		o.mu.Unlock()
		if _, err := o.w.Write(line); err != nil {
			o.dropped.Add(1)
		}
		o.mu.Lock()
		o.bytes -= len(line)
	}
	close(o.idle)
	o.idle = nil
}

// flush waits until the queue is empty, for at most flushTimeout.
func (o *output) flush() {
	o.mu.Lock()
	idle := o.idle
	o.mu.Unlock()
	if idle == nil {
		return
	}
	select {
	case <-idle:
	case <-time.After(flushTimeout):
	}
}
