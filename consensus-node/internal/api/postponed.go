package api

import (
	"sync"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// postponed holds the reads of one stream whose responses found no memory. They wait without their
// responses, and run again as the proxy takes others. It is safe for concurrent use.
type postponed struct {
	mu    sync.Mutex
	reads []postponedRead // oldest first
}

type postponedRead struct {
	call          *consensusv1.Call
	responseBytes int
}

func (p *postponed) add(call *consensusv1.Call, responseBytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reads = append(p.reads, postponedRead{call, responseBytes})
}

func (p *postponed) empty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.reads) == 0
}

// take removes the oldest read, if there is one.
func (p *postponed) take() (read postponedRead, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.reads) == 0 {
		return read, false
	}
	read = p.reads[0]
	p.reads[0] = postponedRead{}
	p.reads = p.reads[1:]
	return read, true
}
