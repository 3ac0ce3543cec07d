package bootstrap

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// firstStart returns an error if a process with an empty directory must not begin the cluster of its flags. It applies
// CheckFounder and checkNoOtherCluster to the initial members and the callers that reply. If none does, the member
// starts, and peers.FounderCheck asks them when they appear.
func (d discovery) firstStart(ctx context.Context) (Result, error) {
	flagged, err := d.Member()
	if err != nil {
		return Result{}, err
	}
	self, err := flagged.Self()
	if err != nil {
		return Result{}, err
	}
	alone := len(flagged.Initial) == 1
	if state, _ := d.Dir.ReadJoinState(); alone && len(state.Callers) > 0 { // opening the log reports an error
		return Result{}, d.errDialled(state.Callers)
	}
	callers, err := d.listenForCallers(ctx)
	switch {
	case err != nil:
		return Result{}, err
	case d.Dir.HasLog(): // its volume has been mounted meanwhile
		return Discover(ctx, d.Flags, d.client, d.log)
	case alone && len(callers) > 0:
		return Result{}, d.recordCallers(callers)
	}
	listed := d.cluster().PeerURLs(d.Name)
	replies := d.client.Topologies(ctx, append(slices.Concat(callers...), listed...))
	for _, url := range slices.Sorted(maps.Keys(replies)) {
		// A stale DNS record can lead an unrelated cluster here.
		if !slices.Contains(listed, url) && findByURLs(ctx, peers.MembersOf(replies[url]), self.PeerURLs) == nil {
			delete(replies, url)
		} else if err := d.CheckFounder(ctx, self.ID, flagged.Initial, replies[url]); err != nil {
			return Result{}, err
		}
	}
	return Result{}, d.checkNoOtherCluster(ctx, flagged.Initial, self.PeerURLs, replies)
}

// listenForCallers returns the peer URLs of the members that dial this process within quietPeriod. No cluster can have
// a member at a peer URL that the operator has not chosen, so it does not listen then.
func (d discovery) listenForCallers(ctx context.Context) (automember.Callers, error) {
	explicit := d.Listed || !sameURLs(d.PeerURLs.Strings(), []string{DefaultPeerURL})
	if !d.Listen || !explicit || d.client.Network == nil { // without a Network, the caller listens by itself
		return nil, nil
	}
	w, stop, err := d.listen(ctx)
	if err != nil {
		return nil, err
	}
	defer stop()
	var mu sync.Mutex
	var callers automember.Callers
	w.reason.Store(new("confirming that no running cluster has a member at this peer URL"))
	w.remember.Store(new(func(urls []string) {
		mu.Lock()
		defer mu.Unlock()
		callers, _ = callers.With(callerURLs(urls, d.PeerURLs.Strings()))
	}))
	err = clock.Pause(ctx, d.client.Timing.Of(quietPeriod))
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(callers), err
}

// recordCallers returns errDialled, and makes later starts return it too: by then the callers may be down.
func (d discovery) recordCallers(callers automember.Callers) error {
	state, err := d.Dir.ReadJoinState()
	if state.Callers = callers; err == nil {
		err = d.Dir.WriteJoinState(state)
	}
	if err != nil {
		d.log.Warn("failed to record the members that have dialled this process, so a restart forgets them", "error", err)
	}
	return d.errDialled(callers)
}

func (d discovery) errDialled(callers automember.Callers) error {
	return refuse("this member has no data in %s and would start an empty cluster, but the member at %q has dialled "+
		"its peer URL, so it already belongs to a cluster. If its volume is missing, mount it. If its data is lost, "+
		`run "etcdctl member remove" and %s on that cluster, and start with the printed --initial-cluster and `+
		"--initial-cluster-state=existing. To start an empty cluster anyway, stop that cluster or remove this member "+
		"from it, and delete %s", d.Dir.Path, callers[0], d.addCommand(d.PeerURLs.Strings()), d.Dir.JoinStatePath())
}
