package propose

import "context"

// Step proposes at most one entry and reports whether it did. Step, Sweep and End replace Run in a
// single-threaded simulation.
func (p *Packer) Step(ctx context.Context) bool { return p.proposeNext(ctx) }

// Sweep fails the writes that have timed out.
func (p *Packer) Sweep() { p.sweep() }

// End fails all waiting writes, as Run does when it returns.
func (p *Packer) End() { p.end() }
