package history

import (
	"context"

	"github.com/holdfastdb/holdfast/services/api"
)

// Restore describes the return of a prefix to an earlier state.
type Restore struct {
	Prefix string
	// KeepExtra keeps the keys that did not exist then.
	KeepExtra bool
	// OneKey selects only the key that equals the prefix.
	OneKey bool
}

// AddRestore adds the steps that give a prefix the state then, which must be a view of that prefix. It returns a
// *NeighbourError for a deletion that was probably not meant, and a *HalfMoveError if it would discard a key that
// was moved into the prefix.
func (p *Plan) AddRestore(ctx context.Context, then State, r Restore) (err error) {
	defer p.endProgress()
	p.label.ReturnsTo = then.Point().Revision
	keys := Prefix(r.Prefix)
	if r.OneKey {
		keys = api.Range{Key: r.Prefix}
	} else if !r.KeepExtra {
		p.swept = []api.Range{keys}
	}
	if p.revision, err = p.cluster.head(ctx, keys); err != nil {
		return err
	}
	neighbours := newNeighbours(r.Prefix)
	discarded := newDiscards(api.Ranges{keys}, &keys)
	for d, err := range Compare(then.Scan(ctx), p.cluster.at(p.revision, keys).Scan(ctx)) {
		if err != nil {
			return err
		}
		action := p.options.Leases.Decide(d)
		if d.Then == nil && r.KeepExtra {
			action = Kept
		}
		discarded.add(action, d.Now, then.Point().Revision)
		neighbours.add(action, d)
		if err := p.store(p.count(action, d, then.LeaseTTL(d.Then.GetLease()))); err != nil {
			return err
		}
	}
	// The past may lack all keys of a prefix such as /job, which has selected /job1 and /job2 on purpose.
	if err := neighbours.check(); err != nil && neighbours.endsAtSeparator {
		return err
	}
	return discarded.check(ctx, p.cluster)
}
