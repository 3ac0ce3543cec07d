package server

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/nodeclient"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// overtaking is a clock behind each reading of which something else happens first.
type overtaking struct {
	clock.Clock
	now  time.Duration
	next func()
}

func (o *overtaking) Now() time.Duration {
	now := o.now
	o.next()
	return now
}

// A keepalive that takes the lease lock ahead of changes that arrived earlier still counts for the
// lease that those changes hand back or grant again.
func TestChangesCountFromTheirTurn(t *testing.T) {
	const ttl = 60
	a, b := &feedv1.Instance{Name: "a", Incarnation: 1}, &feedv1.Instance{Name: "b", Incarnation: 2}
	id := int64(1)
	for rendezvous.Owner(id, []string{"a", "b"}) != 1 {
		id++
	}
	for name, changes := range map[string][]*feedv1.LeaseChange{
		"given back": {
			{Sequence: 2, Change: &feedv1.LeaseChange_View{View: &feedv1.View{Epoch: 2, Instances: []*feedv1.Instance{a, b}}}},
			{Sequence: 3, Change: &feedv1.LeaseChange_View{View: &feedv1.View{
				Epoch: 3, Instances: []*feedv1.Instance{a}, Departed: []*feedv1.Departed{{Name: "b", Incarnation: 2, Released: true}},
			}}},
		},
		"granted again": {
			{Sequence: 2, Change: &feedv1.LeaseChange_Revoked{Revoked: &feedv1.LeaseRevoked{Ids: []int64{id}}}},
			{Sequence: 3, Change: &feedv1.LeaseChange_Granted{Granted: &feedv1.LeaseGranted{Id: id, TtlS: ttl}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			now := &overtaking{now: time.Hour, next: func() {}}
			s := New(Config{
				Instance: a, Clock: now, Drift: assignment.DriftDefault, Logger: slog.New(slog.DiscardHandler), Metrics: NewMetrics(nil),
				Nodes: nodeclient.New(cluster.Config{}),
			})
			view := &feedv1.View{Epoch: 1, Instances: []*feedv1.Instance{a}}
			s.follower.Begin().Add(&consensusv1.LeaseTableResponse{
				Sequence: 1, LeaseMembership: view, Leases: []*consensusv1.LeaseEntry{{Id: id, TtlS: ttl}},
			})
			table, _, _ := s.follower.Finish()
			s.take(now.now, table)
			now.now += time.Minute // what was before the start no longer counts
			s.confirm(assignment.Confirmation{
				Sent: now.now, LeaseMembership: view, Sequence: 1, Removal: 2 * time.Second,
			})
			renewed := now.now
			renew := func() {
				now.now += time.Second
				if s.mu.TryLock() {
					defer s.mu.Unlock()
					verdict, _ := s.core.KeepAlive(now.now, now.now, id)
					require.Equal(t, decider.Known, verdict)
					renewed = now.now
				}
			}
			now.next = renew
			s.follow(&feedv1.Message{Version: feedVersion, LeaseSequence: 3, LeaseChanges: changes})
			require.EqualValues(t, 3, *s.position())
			lease, ok := s.core.Lease(id)
			require.True(t, ok)
			require.GreaterOrEqual(t, lease.Deadline, renewed+ttl*time.Second)
		})
	}
}
