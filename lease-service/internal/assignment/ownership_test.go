package assignment_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// A right lasts for the removal time less what the setting gives up of it.
func TestDriftShortensTheOwnershipLease(t *testing.T) {
	self := assignment.Identity{Name: "a", Incarnation: 1}
	view := &feedv1.View{Epoch: 1, Instances: []*feedv1.Instance{{Name: "a", Incarnation: 1}}}
	const sent, removal = 5 * time.Second, 2 * time.Second
	for drift, lasts := range map[assignment.Drift]time.Duration{
		1: 1980 * time.Millisecond, assignment.DriftDefault: 1800 * time.Millisecond, 50: time.Second,
	} {
		ownership := assignment.NewOwnershipLease(drift)
		ownership.Confirm(self,
			assignment.Confirmation{Sent: sent, LeaseMembership: view, Removal: removal}, timing.Model{})
		require.True(t, ownership.Holds(sent+lasts-1, 1))
		require.False(t, ownership.Holds(sent+lasts, 1))
	}
}
