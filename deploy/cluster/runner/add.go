package runner

import (
	"context"
	"fmt"
	"slices"
)

// Add adds a process to a tier (a group that starts together), starts it and waits until it is ready. It is
// then managed like the processes of the layout. If it fails to start or is not ready before ctx is done, Add
// returns an error but the process remains added.
func (r *Runner) Add(ctx context.Context, tier int, p Process) error {
	r.mu.Lock()
	if r.procs[p.Name] != nil || tier < 0 || tier >= len(r.tiers) {
		r.mu.Unlock()
		return fmt.Errorf("add %s to tier %d of %d: the name is in use or the tier does not exist", p.Name, tier, len(r.tiers))
	}
	r.procs[p.Name] = &proc{Process: p}
	r.tiers[tier] = append(r.tiers[tier], p)
	r.mu.Unlock()
	_, err := r.StartAgain(ctx, p.Name)
	return err
}

// ExitCode returns the exit code from the process's latest start. It returns false if the process is unknown,
// is running, has never run or was ended by a signal.
func (r *Runner) ExitCode(name string) (int, bool) {
	life, _ := r.latest(name)
	if life == nil || life.running() {
		return 0, false
	}
	status, ok := waitStatus(life.err)
	return status.ExitStatus(), ok && status.Exited()
}

// find returns the named process, or nil.
func (r *Runner) find(name string) *proc {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.procs[name]
}

// all returns a copy of the current tiers.
func (r *Runner) all() [][]Process {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.tiers) // Add only appends to a tier
}

// Replace applies change to the definition of the named process. It takes effect at the next start.
func (r *Runner) Replace(name string, change func(*Process)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.procs[name]; p != nil {
		change(&p.Process)
	}
}
