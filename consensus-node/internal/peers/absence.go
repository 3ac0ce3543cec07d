package peers

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// absenceInterval is the pause between the queries of a member that has not joined.
const absenceInterval = timing.T / 2

// Absence finds out whether the cluster may be working without this member, which has not joined it since its
// start. The member's data may then be of any age. It is safe for concurrent use once its fields are set.
type Absence struct {
	Node    *node.Node
	Tracker *Tracker

	reports atomic.Pointer[automember.Reports]
}

// LeftOut reports whether the member has not joined, while a majority may be working without it.
func (a *Absence) LeftOut() bool {
	if a.Node.Joined() {
		return false
	}
	var reports automember.Reports
	if latest := a.reports.Load(); latest != nil {
		reports = *latest
	}
	return othersMayServe(a.Node.Members().Members(), a.Tracker.Self.GetId(), reports)
}

// othersMayServe counts a voter as working unless it reports that it has no leader, or nothing listens at its
// addresses.
func othersMayServe(members []member.Member, self uint64, reports automember.Reports) bool {
	mayWork := func(url string) bool {
		report := reports[url]
		return report.GetLeader() != 0 || report.InspectResponse == nil && !report.Refused
	}
	voters, working := member.CountVoters(members, func(m member.Member) bool {
		return m.ID != self && slices.ContainsFunc(m.PeerURLs, mayWork)
	})
	return working > voters/2
}

// Refresh asks the other members, unless this one has joined. It takes at most QueryTimeout.
func (a *Absence) Refresh(ctx context.Context) {
	if a.Node.Joined() {
		return
	}
	reports := a.Tracker.Client.Inspect(ctx, PeerURLs(a.Node.Members().Members(), a.Tracker.Self.GetId()))
	if ctx.Err() == nil {
		a.reports.Store(&reports)
	}
}

// Run keeps LeftOut up to date until ctx ends.
func (a *Absence) Run(ctx context.Context) error {
	var joining sync.WaitGroup
	defer joining.Wait()
	joining.Go(func() {
		// This read makes the member join even if it has no clients.
		for a.Node.Readable(ctx) != nil && a.pause(ctx) {
			a.Tracker.Log.Debug("this member has not joined its cluster yet")
		}
	})
	for a.pause(ctx) {
		a.Refresh(ctx)
	}
	<-ctx.Done()
	return nil
}

// pause waits for absenceInterval, and reports whether the member is still running and has not joined.
func (a *Absence) pause(ctx context.Context) bool {
	return clock.Pause(ctx, a.Tracker.Client.Timing.Of(absenceInterval)) == nil && !a.Node.Joined()
}
