package memory

import "container/list"

// waiter is a claim that waits.
type waiter struct {
	Claim
	element *list.Element // in its flow
	arrival *list.Element // in Queue.arrivals, if the queue has them
	granted chan struct{}
}

// flow is the state of one client with waiting claims. Only its oldest claim competes with other clients, so
// claims that give up cost the client nothing.
type flow struct {
	waiters list.List
	// heldBytes is the memory of the waiters.
	heldBytes int
	// start is the reading of Queue.clock when the flow began or was last granted a claim. tag is the reading at
	// which its oldest claim is due.
	start, tag int64
	index      int // in flowHeap
}

func (f *flow) oldest() *waiter { return f.waiters.Front().Value.(*waiter) }

// flowHeap is a heap.Interface with the lowest tag first.
type flowHeap []*flow

func (h *flowHeap) Len() int           { return len(*h) }
func (h *flowHeap) Less(i, j int) bool { return (*h)[i].tag < (*h)[j].tag }

func (h *flowHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *flowHeap) Push(x any) {
	f := x.(*flow)
	f.index, *h = len(*h), append(*h, f)
}

func (h *flowHeap) Pop() any {
	all, last := *h, len(*h)-1
	f := all[last]
	all[last], *h = nil, all[:last]
	return f
}
