package runner

import (
	"bytes"
	"fmt"
	"io"
	"sync"
)

// lineBytesMax limits the buffer for an incomplete line. Longer lines are written in pieces.
const lineBytesMax = 64 << 10

// output is the writer shared by all processes. It writes whole lines, one at a time.
type output struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *output) printf(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, _ = fmt.Fprintf(o.w, format+"\n", args...)
}

// prefixed writes one process's output line by line, prefixed with its name. It needs no lock: exec
// calls Write from one goroutine for both stdout and stderr, and flush is called only after that
// goroutine has finished.
type prefixed struct {
	out    *output
	prefix string
	rest   []byte // incomplete last line
}

// Write never fails, because losing the terminal must not stop the database.
func (p *prefixed) Write(b []byte) (int, error) {
	for line := range bytes.Lines(b) {
		text, complete := bytes.CutSuffix(line, []byte("\n"))
		p.rest = append(p.rest, text...)
		if complete || len(p.rest) >= lineBytesMax {
			p.emit()
		}
	}
	return len(b), nil
}

// flush writes the buffered incomplete line, if any.
func (p *prefixed) flush() {
	if len(p.rest) > 0 {
		p.emit()
	}
}

func (p *prefixed) emit() {
	p.out.printf("%s | %s", p.prefix, p.rest)
	p.rest = p.rest[:0]
}
