package compress

import (
	"errors"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/proxy/internal/overdue"
	"github.com/holdfastdb/holdfast/services/fair"
)

// stepBytes is the size of the buffers of a copy: one HTTP/2 frame. gRPC frees each when it has written it.
const stepBytes = 16 << 10

var errNoMemory = errors.New("no memory is free for a compressed copy")

// compress returns a compressed copy of original, which then owns original. It reports false if the queue has no room
// for the copy. closed reports whether the connection has ended.
func compress(original mem.BufferSlice, compressor encoding.Compressor, queue *fair.Queue, closed func() bool) (mem.BufferSlice, bool) {
	w := &writer{charge: &charge{queue: queue}}
	if err := w.fill(original, compressor); err != nil {
		w.charge.releaseAll()
		return nil, false
	}
	p := &progress{charge: w.charge, original: original, originalBytes: int64(original.Len()), steps: int64(len(w.steps))}
	out := make(mem.BufferSlice, len(w.steps))
	for i, step := range w.steps {
		out[i] = mem.NewBuffer(&step, p)
	}
	// gRPC may drop the buffers of a cancelled call or a closed connection without freeing them. The cleanup
	// only sets a flag, because it runs outside simulated time.
	dropped := new(atomic.Bool)
	runtime.AddCleanup(p, func(dropped *atomic.Bool) { dropped.Store(true) }, dropped)
	w.charge.releaseWhen(func() bool { return closed() || dropped.Load() })
	return out, true
}

// writer collects a copy in steps, and charges each before it allocates it.
type writer struct {
	charge *charge
	steps  [][]byte
}

func (w *writer) fill(original mem.BufferSlice, compressor encoding.Compressor) error {
	if err := w.grow(); err != nil { // before any work is spent
		return err
	}
	compressing, err := compressor.Compress(w)
	if err != nil {
		return err
	}
	for _, buffer := range original {
		if _, err = compressing.Write(buffer.ReadOnlyData()); err != nil {
			break
		}
	}
	return errors.Join(err, compressing.Close())
}

func (w *writer) grow() error {
	if !w.charge.queue.TryAcquire(stepBytes) {
		return errNoMemory
	}
	w.charge.bytes += stepBytes
	w.steps = append(w.steps, make([]byte, 0, stepBytes))
	return nil
}

// Write implements io.Writer.
func (w *writer) Write(data []byte) (written int, err error) {
	for written < len(data) && err == nil {
		if last := &w.steps[len(w.steps)-1]; len(*last) < stepBytes {
			count := min(len(data)-written, stepBytes-len(*last))
			*last, written = append(*last, data[written:written+count]...), written+count
		} else {
			err = w.grow()
		}
	}
	return written, err
}

// progress is the mem.BufferPool of a copy's steps. It frees the original at the pace at which gRPC writes the copy,
// because that is how the original's owner sees that the client reads.
type progress struct {
	mem.NopBufferPool

	charge               *charge
	steps, originalBytes int64

	mu                       sync.Mutex
	original                 mem.BufferSlice // the buffers that are not freed yet
	writtenSteps, freedBytes int64
}

// Put records that gRPC has written or dropped a step.
func (p *progress) Put(*[]byte) {
	p.charge.release(stepBytes)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writtenSteps++
	due := p.originalBytes * p.writtenSteps / p.steps
	for ; len(p.original) > 0 && p.freedBytes+int64(p.original[0].Len()) <= due; p.original = p.original[1:] {
		p.freedBytes += int64(p.original[0].Len())
		p.original[0].Free()
	}
}

// charge is what one copy holds of the queue. It must not refer to the copy, which could then never be collected.
type charge struct {
	queue *fair.Queue

	// Once the copy is complete, mu guards the fields below.
	mu    sync.Mutex
	bytes int64
	timer *time.Timer
}

// release returns up to bytes to the queue.
func (c *charge) release(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	bytes = min(bytes, c.bytes)
	c.queue.Release(bytes)
	if c.bytes -= bytes; c.bytes == 0 && c.timer != nil {
		c.timer.Stop()
	}
}

func (c *charge) releaseAll() { c.release(math.MaxInt64) }

// releaseWhen releases the charge soon after abandoned reports true.
func (c *charge) releaseWhen(abandoned func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes == 0 {
		return
	}
	c.timer = time.AfterFunc(overdue.CheckInterval, func() {
		if abandoned() {
			c.releaseAll()
		} else {
			c.releaseWhen(abandoned)
		}
	})
}
