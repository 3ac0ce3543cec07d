package budget

import (
	"runtime"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/buffers"
)

// Connection is the client connection that a response is sent on.
type Connection interface {
	// Closed reports whether the connection has ended. gRPC may then never free the parts.
	Closed() bool
	// Evict closes the connection.
	Evict()
	// Sent adds to the bytes of large responses that the connection has taken, and returns their total.
	Sent(bytes int64) (total int64)
	// Drained returns a count that grows while the client reads a backlog from the socket's send buffer. That buffer
	// holds megabytes, so Sent alone can stand still for minutes on a thin link. It returns 0 without a backlog.
	Drained() int64
}

// delivery is the sending of a response to one caller. The response's mutex guards it.
type delivery struct {
	response *Response
	conn     Connection
	unsent   map[*part]struct{}
	timer    *time.Timer
	// sent and drained are the connection's highest counts so far, and progressAt the time since Send at which one rose.
	sent, drained int64
	progressAt    time.Duration
}

// Send returns the parts for one call. A part stays reserved until gRPC has freed it for every call.
func (r *Response) Send(conn Connection) mem.BufferSlice {
	r.mu.Lock()
	defer r.mu.Unlock()
	began := time.Now()
	d := &delivery{response: r, conn: conn, unsent: make(map[*part]struct{}, len(r.parts)), sent: conn.Sent(0)}
	out, pools := make(mem.BufferSlice, len(r.parts)), make([]partPool, len(r.parts))
	for i, p := range r.parts {
		if mem.IsBelowBufferPoolingThreshold(cap(p.data)) { // gRPC does not return it
			p.untracked = true
		} else {
			p.users++
			d.unsent[p] = struct{}{}
		}
		pools[i] = partPool{r.budget.buffers, d, p}
		out[i] = mem.NewBuffer(new(p.data), &pools[i])
	}
	if len(d.unsent) == 0 {
		return out
	}
	runtime.AddCleanup(&pools[0], (*delivery).abandon, d) // gRPC may drop the parts of a cancelled call without freeing them
	d.timer = time.AfterFunc(checkInterval, func() {
		if conn.Closed() {
			d.abandon()
		} else if d.check(time.Since(began)) {
			d.abandon()
			r.budget.overdue.Evicted.Inc()
			conn.Evict()
		}
	})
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
	case r.queue == b.overdue.Queue, elapsed < overdueAfter:
	case b.overdue.Admit(r.reserved):
		r.queue.Release(r.reserved)
		r.queue = b.overdue.Queue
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

// partPool is the mem.BufferPool to which gRPC returns one part of a delivery.
type partPool struct {
	*buffers.Pool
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
