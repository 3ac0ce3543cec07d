package fetch

import (
	"time"

	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/memory/unsent"
)

// delivery is the sending of one message to one caller. It implements unsent.Owner.
type delivery struct {
	response *Response
	parts    []*part
}

// Send returns the parts for one call. A part stays reserved until it has been written for every call.
func (r *Response) Send(conn *unsent.Conn) mem.BufferSlice {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.deliver(conn, r.parts)
}

// SendPage takes ownership of one message of a stream, and returns it for gRPC. The reservation is for all
// pages that are in memory at a time, so it does not shrink before Release.
func (r *Response) SendPage(conn *unsent.Conn, data []byte) mem.BufferSlice {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.streamedSince.IsZero() {
		r.streamedSince = time.Now()
	} else if time.Since(r.streamedSince) >= unsent.OverdueAfter { // each page may be read before it is overdue
		r.tryOverdue()
	}
	r.held += int64(len(data))
	r.growToHeld()
	return r.deliver(conn, []*part{{data: data}})
}

func (r *Response) deliver(conn *unsent.Conn, parts []*part) mem.BufferSlice {
	data := make([][]byte, len(parts))
	for i, p := range parts {
		p.users++
		data[i] = p.data
	}
	out, _ := r.budget.Tracker.Send(conn, data, &delivery{r, parts})
	return out
}

// Written implements unsent.Owner.
func (d *delivery) Written(from, to int, abandoned bool) {
	d.response.mu.Lock()
	defer d.response.mu.Unlock()
	for _, p := range d.parts[from:to] {
		p.untracked = p.untracked || abandoned
		d.response.drop(p)
	}
}

// Yield implements unsent.Owner.
func (d *delivery) Yield() (stuckBytes int64, awaited bool) {
	r := d.response
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tryOverdue() { // responses that never wait must not pile up
		return 0, r.adopted && r.queue.Used() > r.queue.Capacity()
	}
	return r.reserved, r.queue.OthersWait(r.client)
}
