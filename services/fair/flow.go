package fair

// waiter is a claim that waits.
type waiter struct {
	Claim
	tag     int64 // the reading of Queue.clock at which the claim is due
	index   int   // in waiters
	granted chan struct{}
}

// waiters is a heap.Interface with the lowest tag first.
type waiters []*waiter

func (h *waiters) Len() int           { return len(*h) }
func (h *waiters) Less(i, j int) bool { return (*h)[i].tag < (*h)[j].tag }

func (h *waiters) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *waiters) Push(x any) {
	w := x.(*waiter)
	w.index, *h = len(*h), append(*h, w)
}

func (h *waiters) Pop() any {
	all, last := *h, len(*h)-1
	w := all[last]
	all[last], *h = nil, all[:last]
	return w
}
