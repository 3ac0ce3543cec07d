package watch

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// CreateEarly answers a create request with a start revision before its read barrier, with the given header. The
// watch gets no events until that barrier is done. The result is false if the caller must pass the request to Request
// instead. That includes one that the rights refuse, because the permission may be new.
func (c *Core) CreateEarly(request *pb.WatchCreateRequest, header wire.Header) bool {
	if request.GetStartRevision() <= 0 || !c.AnsweredAll() || !c.permits(rangeOf(request)) {
		return false
	}
	c.pinned = c.pinned || request.GetWatchId() != 0
	c.header = header
	if w := c.create(request, header); w != nil {
		w.reg = c.newID() // no hub knows it, but a watch without one counts as suspended
		w.catchesUp = true
		c.pending = append(c.pending, waiting{early: w})
	}
	return true
}

// AnsweredAll reports whether only early watches wait for a barrier. They never queue behind anything else.
func (c *Core) AnsweredAll() bool {
	return len(c.pending) == 0 || c.pending[len(c.pending)-1].early != nil
}

// confirm continues an early watch after its barrier, unless it was cancelled meanwhile.
func (c *Core) confirm(w *Watch, barrier *Barrier) {
	if !w.ended {
		w.reg = 0
		c.begin(w, barrier)
	}
}
