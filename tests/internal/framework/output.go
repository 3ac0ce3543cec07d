package framework

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// printedBytesMax limits the process output that a failed test prints. The file keeps all of it.
const printedBytesMax = 24 << 10

// output stores the output of a cluster's processes in a file.
type output struct {
	mu      sync.Mutex
	file    *os.File
	ready   map[string]int // number of ready lines per process
	changed chan struct{}  // closed and replaced on each ready line
}

// readyLine is the text that a standalone member prints before its client URLs once it is ready.
const readyLine = " | holdfast: ready, clients at "

// Write appends to the file. The Runner calls it once per line.
func (o *output) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if name, _, ok := strings.Cut(string(line), readyLine); ok {
		o.ready[name]++
		close(o.changed)
		o.changed = make(chan struct{})
	}
	return o.file.Write(line)
}

// saidReady returns the number of ready lines that the process has printed.
func (o *output) saidReady(name string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ready[name]
}

// waitReady waits until the process has printed count ready lines in total.
func (o *output) waitReady(ctx context.Context, name string, count int) error {
	for {
		o.mu.Lock()
		said, changed := o.ready[name], o.changed
		o.mu.Unlock()
		if said >= count {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%s does not say that it is ready: %w", name, ctx.Err())
		}
	}
}

// text returns all output so far.
func (o *output) text(tb testing.TB) string {
	tb.Helper()
	data, err := os.ReadFile(o.file.Name())
	if err != nil {
		tb.Fatal(err)
	}
	return string(data)
}

// newOutput creates the output file. If the test fails, the file's tail is printed and the file is
// kept.
func newOutput(tb testing.TB, name string) *output {
	tb.Helper()
	pattern := fmt.Sprintf("holdfast-%s-%s-*.log", strings.NewReplacer("/", "-", " ", "-").Replace(tb.Name()), name)
	file, err := os.CreateTemp("", pattern) //nolint:usetesting // the file outlives a failed test
	if err != nil {
		tb.Fatal(err)
	}
	o := &output{file: file, ready: map[string]int{}, changed: make(chan struct{})}
	tb.Cleanup(func() { o.finish(tb, name) })
	return o
}

func (o *output) finish(tb testing.TB, name string) {
	tb.Helper()
	defer func() { _ = o.file.Close() }()
	if !tb.Failed() {
		_ = os.Remove(o.file.Name())
		return
	}
	data, err := os.ReadFile(o.file.Name())
	if err != nil {
		tb.Log(err)
		return
	}
	if len(data) > printedBytesMax {
		data = data[len(data)-printedBytesMax:]
		if end := bytes.IndexByte(data, '\n'); end >= 0 {
			data = data[end+1:]
		}
	}
	tb.Logf("the last lines of %s, all of it in %s:\n%s", name, filepath.Clean(o.file.Name()), data)
}
