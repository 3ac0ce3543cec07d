package budget

import (
	"runtime"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"
)

// Connection is the client connection that a response is sent on.
type Connection interface {
	// Closed reports whether the connection has ended. gRPC may then never free the parts.
	Closed() bool
	// Evict closes the connection.
	Evict()
	// Sent adds to the bytes of charged responses that the connection has taken, and returns their total.
	Sent(bytes int64) (total int64)
	// Drained returns a count that grows while the client reads a backlog from the socket's send buffer. That buffer
	// holds megabytes, so Sent alone can stand still for minutes on a thin link. It returns 0 without a backlog.
	Drained() int64
}

// delivery is the sending of one message to one caller. The response's mutex guards it.
type delivery struct {
	response *Response
	conn     Connection
	unsent   map[*part]struct{}
	timer    *time.Timer
	// dropped is set once the parts have been collected as garbage. gRPC may drop those of a cancelled call without
	// freeing them. The cleanup only sets this flag, because it runs outside simulated time.
	dropped atomic.Bool
	// sent and drained are the connection's highest counts so far. progressAt is when one last rose, as the time since
	// the call's first message.
	sent, drained int64
	progressAt    time.Duration
}

// Send returns the parts for one call. A part stays reserved until gRPC has freed it for every call.
func (r *Response) Send(conn Connection) mem.BufferSlice {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.deliver(conn, r.parts, time.Now())
}

// SendPage takes ownership of one message of a stream, and returns it for gRPC. The reservation is for all pages that
// are in memory at a time, so it does not shrink before Release.
func (r *Response) SendPage(conn Connection, data []byte) mem.BufferSlice {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.streamedSince.IsZero() {
		r.streamedSince = time.Now()
	} else if time.Since(r.streamedSince) >= overdueAfter { // each page may be read before its first check
		r.tryOverdue()
	}
	page := &part{data: data, users: 1}
	r.held += int64(len(data))
	r.growToHeld()
	defer r.drop(page)
	return r.deliver(conn, []*part{page}, r.streamedSince)
}

// deliver returns the buffers of one message. began is when the call was sent its first one.
func (r *Response) deliver(conn Connection, parts []*part, began time.Time) mem.BufferSlice {
	d := &delivery{response: r, conn: conn, unsent: make(map[*part]struct{}, len(parts)), sent: conn.Sent(0), progressAt: time.Since(began)}
	var out mem.BufferSlice
	pools, steps := make([]partPool, len(parts)), &stepPool{conn: conn}
	for i, p := range parts {
		if mem.IsBelowBufferPoolingThreshold(cap(p.data)) { // gRPC does not return it
			p.untracked = true
		} else {
			p.users++
			d.unsent[p] = struct{}{}
		}
		pools[i] = partPool{delivery: d, part: p}
		out = appendSteps(out, p.data, r.budget.stepBytes, steps, &pools[i])
	}
	if len(d.unsent) == 0 {
		return out
	}
	runtime.AddCleanup(&pools[0], func(d *delivery) { d.dropped.Store(true) }, d)
	d.timer = time.AfterFunc(checkInterval, func() {
		if conn.Closed() || d.dropped.Load() {
			d.abandon()
		} else if d.check(time.Since(began)) {
			conn.Evict()
			d.abandon()
			r.budget.overdue.Evicted.Inc()
		}
	})
	return out
}

// appendSteps appends data in buffers of stepBytes. gRPC frees them in order: the last to the pool last, and the others to
// steps. Only the first may be shorter, because gRPC does not return a buffer of a small capacity.
func appendSteps(out mem.BufferSlice, data []byte, stepBytes int, steps, last mem.BufferPool) mem.BufferSlice {
	slices := make([][]byte, max(1, (len(data)+stepBytes-1)/stepBytes))
	for i := range slices {
		left, pool := len(slices)-1-i, steps
		if left == 0 {
			pool = last
		}
		end := len(data) - left*stepBytes
		slices[i] = data[max(0, end-stepBytes):end]
		out = append(out, mem.NewBuffer(&slices[i], pool))
	}
	return out
}

// abandon stops waiting for gRPC to free the parts.
func (d *delivery) abandon() {
	d.response.mu.Lock()
	defer d.response.mu.Unlock()
	for p := range d.unsent {
		p.untracked = true
		d.finish(p)
	}
}

func (d *delivery) finish(p *part) {
	d.response.drop(p)
	if delete(d.unsent, p); len(d.unsent) == 0 {
		d.timer.Stop()
	}
}

// check applies the rules for slow clients, and reports whether to close the connection.
func (d *delivery) check(elapsed time.Duration) (evict bool) {
	r, drained := d.response, d.conn.Drained()
	r.mu.Lock()
	defer r.mu.Unlock()
	b, now, blocks := r.budget, time.Now(), false
	switch {
	case len(d.unsent) == 0:
		return false
	case r.adopted && b.overdue.Used() > b.overdue.Capacity():
		b.overdue.Block(0, now) // so that responses that never wait do not pile up
	case elapsed < overdueAfter, r.tryOverdue():
	case r.queue.OthersWait(r.client):
		blocks = true
		b.overdue.Block(r.reserved, now)
	}
	if sent := d.conn.Sent(0); sent > d.sent || drained > d.drained {
		d.sent, d.drained, d.progressAt = sent, max(drained, d.drained), elapsed
	}
	stopped := elapsed-d.progressAt >= min(max(d.progressAt, pauseLeast), pauseMost)
	if stopped && (blocks || b.overdue.Blocked(now)) {
		return true
	}
	d.timer.Reset(checkInterval)
	return false
}

// stepPool is the mem.BufferPool to which gRPC returns all steps of a part but the last.
type stepPool struct {
	mem.NopBufferPool

	conn Connection
}

// Put records that the client has read on.
func (s *stepPool) Put(data *[]byte) { s.conn.Sent(int64(len(*data))) }

// partPool is the mem.BufferPool to which gRPC returns the last step of a part.
type partPool struct {
	mem.NopBufferPool

	delivery *delivery
	part     *part
}

// Put records that the part has been sent.
func (p *partPool) Put(data *[]byte) {
	d := p.delivery
	d.response.mu.Lock()
	defer d.response.mu.Unlock()
	d.conn.Sent(int64(len(*data)))
	if _, unsent := d.unsent[p.part]; unsent {
		d.finish(p.part)
	}
}
