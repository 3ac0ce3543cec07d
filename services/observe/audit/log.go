package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	// queueBytesMax limits the lines that wait for the output.
	queueBytesMax = 16 << 20
	// linger is how long lines are collected for one write. A crash loses the lines of this period.
	linger = 50 * time.Millisecond
	// writeBytesMax limits one write, unless a single line is longer. Rotation happens between writes.
	writeBytesMax = 64 << 10
	// closeTimeout limits how long an exiting process waits for the output.
	closeTimeout = 2 * time.Second
)

// Log is an audit log. It is safe for concurrent use. A nil Log is switched off.
type Log struct {
	logger           *slog.Logger
	written, dropped prometheus.Counter

	mu      sync.Mutex
	queue   []byte
	missing int           // lines dropped since the last report of a gap
	idle    chan struct{} // closed when the queue is empty; nil while no goroutine writes
	closed  bool

	// These belong to the goroutine that writes.
	out     io.WriteCloser
	failing bool // the last write failed
	torn    bool // the output ends within a line
}

// Open opens the log and registers its metrics. It returns nil if no output is configured. Errors are
// of kind failure.Config.
func (c *Config) Open(stdout io.Writer, logger *slog.Logger, metrics prometheus.Registerer) (*Log, error) {
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		metrics.MustRegister(c)
		return c
	}
	l := &Log{
		logger:  logger,
		written: counter("holdfast_audit_lines_total", "Lines written to the audit log."),
		dropped: counter("holdfast_audit_lines_dropped_total", "Audit log lines dropped because the output was too slow, full or broken."),
	}
	if c.Path == "" {
		return nil, nil
	}
	var err error
	if l.out, err = c.open(stdout); err != nil {
		return nil, failure.Wrap(failure.Config, fmt.Sprintf("cannot open --audit-log %q", c.Path), err)
	}
	return l, nil
}

// add queues a line.
func (l *Log) add(entry *line) {
	entry.Time = host.Now().UTC()
	text, err := json.Marshal(entry)
	text = logging.EscapeJSON(text)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || l.closed || len(l.queue) >= queueBytesMax {
		l.missing++
		l.dropped.Inc()
		return
	}
	l.queue = append(append(l.queue, text...), '\n')
	if l.idle == nil {
		l.idle = make(chan struct{})
		time.AfterFunc(linger, l.drain)
	}
}

// drain writes the queue, and runs again after a pause if more lines have arrived.
func (l *Log) drain() {
	l.mu.Lock()
	lines, missing := l.queue, l.missing
	l.queue, l.missing = make([]byte, 0, min(len(lines), writeBytesMax)), 0
	l.mu.Unlock()

	if missing > 0 {
		gap, _ := json.Marshal(line{Time: host.Now().UTC(), Method: "AuditLogGap", Dropped: missing}) // these fields cannot fail
		if l.write(append(gap, '\n')) == 0 {
			missing = 0
		}
	}
	lost := l.write(lines)
	l.dropped.Add(float64(lost))

	l.mu.Lock()
	defer l.mu.Unlock()
	l.missing += missing + lost
	if len(l.queue) > 0 {
		time.AfterFunc(linger, l.drain)
		return
	}
	close(l.idle)
	l.idle = nil
}

// write writes whole lines and returns how many of them were lost.
func (l *Log) write(lines []byte) (lost int) {
	newline := []byte{'\n'}
	var err error
	if l.torn {
		_, err = l.out.Write(newline)
		l.torn = err != nil
	}
	for err == nil && len(lines) > 0 {
		last := min(len(lines), writeBytesMax) - 1
		var n int
		if n, err = l.out.Write(lines[:last+bytes.IndexByte(lines[last:], '\n')+1]); n > 0 {
			l.written.Add(float64(bytes.Count(lines[:n], newline)))
			l.torn, lines = lines[n-1] != '\n', lines[n:]
		}
	}
	if err != nil && !l.failing {
		l.logger.Error("cannot write the audit log; lines are dropped until it works again", "error", err)
	}
	l.failing = err != nil
	return bytes.Count(lines, newline)
}

// Close writes the queued lines, for at most two seconds, and closes the output.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	idle := l.idle
	l.closed = true
	l.mu.Unlock()
	if idle != nil {
		select {
		case <-idle:
		case <-time.After(closeTimeout):
			l.logger.Error("the audit log's output is blocked; its last lines are lost")
			return nil
		}
	}
	return l.out.Close()
}
