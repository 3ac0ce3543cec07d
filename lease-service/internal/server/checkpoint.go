package server

import (
	"context"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
)

// checkpointEvery is the longest interval between two checkpoints of a lease that is not renewed. It equals
// etcd's default.
const checkpointEvery = 5 * time.Minute

// checkpointsMax limits the leases per call, which share one log entry.
const checkpointsMax = 1024

// checkpointsLocked proposes due checkpoints and clears those that keepalives wait for, with at
// most one call of each kind in flight. The caller holds the lock.
func (s *Service) checkpointsLocked(ctx context.Context, now time.Duration) {
	if !s.clearing {
		if epoch, ids := s.core.Clears(checkpointsMax); len(ids) > 0 {
			s.clearing = true
			request := s.consensus.checkpointRequest(epoch)
			for _, id := range ids {
				request.Checkpoints = append(request.Checkpoints, &feedv1.LeaseCheckpoint{Id: id})
			}
			s.work.Go(func() { s.checkpoint(ctx, request, "cleared", &s.clearing) })
		}
	}
	if !s.recording {
		if epoch, sequence, due := s.core.Checkpoints(now, checkpointsMax); len(due) > 0 {
			s.recording = true
			request := s.consensus.checkpointRequest(epoch)
			request.Checkpoints, request.DecidedSequence = due, sequence
			s.work.Go(func() { s.checkpoint(ctx, request, "recorded", &s.recording) })
		}
	}
}

// checkpoint makes one CheckpointLeases call. Its effect arrives as lease changes on the feed, and keepalives
// wait for those. A checkpoint that does not reach the table is proposed again when it is next due.
func (s *Service) checkpoint(ctx context.Context, request *consensusv1.CheckpointLeasesRequest, what string, inFlight *bool) {
	response, err := s.consensus.checkpoint(ctx, request)
	if err != nil {
		what = "failed"
		s.cfg.Logger.DebugContext(ctx, "failed to record or clear lease checkpoints", "leases", len(request.GetCheckpoints()), "error", err)
	}
	s.cfg.Metrics.checkpoints.WithLabelValues(what).Add(float64(len(request.GetCheckpoints())))
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	*inFlight = false
	s.follower.NoteHead(response.GetSequence())
	s.followedLocked(now)
	if err == nil && len(request.GetCheckpoints()) == checkpointsMax {
		await.Notify(s.tickNow) // more are probably waiting
	}
}
