package overview

import (
	"context"
	"slices"
	"sync"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/cluster/quorum"
)

// linkChecks is how often awaitLinks asks a member at most.
const linkChecks = 20

// awaitLinks renews the descriptions of voters that have not connected to another running voter, until they have or
// the deadline has passed. Members redial one that has just started only after a backoff.
func (s *Server) awaitLinks(ctx context.Context, members []member, deadline time.Time) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	interval := time.Until(deadline) / linkChecks
	for missing := missingLinks(members); len(missing) > 0; missing = missingLinks(members) {
		if clock.Pause(ctx, interval) != nil || ctx.Err() != nil {
			return
		}
		var asking sync.WaitGroup
		for i, m := range members {
			if slices.ContainsFunc(missing, func(link quorum.Link) bool { return link.From == m.ID }) {
				asking.Go(func() { s.renewLinks(ctx, m.Address, members[i].description) })
			}
		}
		asking.Wait()
	}
}

// renewLinks updates the connections in a description. It keeps the earlier ones if the member does not answer.
func (s *Server) renewLinks(ctx context.Context, address string, description *statusv1.DescribeResponse) {
	conn, err := s.Cluster.Pool().Get(address)
	if err != nil {
		return
	}
	if current, err := statusv1.NewNodeClient(conn).Describe(ctx, &statusv1.DescribeRequest{}); err == nil {
		description.RoundTripUs = current.GetRoundTripUs()
	}
}

// missingLinks returns the connections that are missing between the voters that follow a leader.
func missingLinks(members []member) []quorum.Link {
	links := quorum.Links{}
	for _, m := range members {
		if !m.Learner && m.status.GetLeader() != 0 {
			links[m.ID] = m.description.GetRoundTripUs()
		}
	}
	return links.Missing()
}
