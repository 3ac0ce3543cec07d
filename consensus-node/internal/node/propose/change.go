package propose

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
)

// Change proposes a membership change and waits for its outcome, which, as for a write, is the result of
// apply, NotProposed, or an error that leaves the result unknown. The change has its own entry and does not
// queue behind writes. build creates the change with the given proposal ID; its error is returned with
// NotProposed. If the context ends, the outcome is unknown, as after any timeout.
func (p *Packer) Change(ctx context.Context, build func(id uint64) (raftpb.ConfChangeI, error)) Outcome {
	done := make(chan Outcome, 1)
	id := p.StartChange(ctx, build, func(o Outcome) { done <- o })
	select {
	case outcome := <-done:
		return outcome
	case <-ctx.Done():
		return Outcome{ID: id, Err: ctx.Err()}
	}
}

// StartChange is like Change but does not wait for the outcome. It returns the proposal ID and
// calls done, possibly before it returns.
func (p *Packer) StartChange(ctx context.Context, build func(id uint64) (raftpb.ConfChangeI, error), done Done) uint64 {
	b, ok := p.admit(done)
	if !ok {
		done(Outcome{Err: rpctypes.ErrGRPCStopped, NotProposed: true})
		return 0
	}
	var position raftnode.Position
	change, err := build(b.first)
	if err == nil {
		bounded, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
		position, err = p.cfg.Raft.ProposeConfChange(bounded, change)
		cancel()
	}
	p.proposed(b, position, err)
	return b.first
}

// admit assigns a proposal ID to a membership change and registers done for its outcome, as a pack (one
// proposed entry) of its own. It returns false if the Packer has stopped.
func (p *Packer) admit(done Done) (*pack, bool) {
	term, now := p.cfg.Raft.Term(), p.cfg.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, false
	}
	p.nextID++
	b := &pack{first: p.nextID, n: 1, open: 1}
	w := &waiter{id: p.nextID, done: done, pack: b, at: now, term: term}
	p.packs[b] = struct{}{}
	p.waiting[w.id] = w
	return b, true
}
