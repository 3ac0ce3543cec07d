package assignment_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
)

func TestAccess(t *testing.T) {
	var access assignment.Access
	for i, step := range []struct {
		name                         string
		term                         uint64
		proxies                      []uint64
		partial, interrupted, closed bool
		waited                       time.Duration
	}{
		{name: "no proxy has run yet", term: 2},
		{name: "the first proxies", term: 2, proxies: []uint64{1, 2}, interrupted: true, waited: time.Second},
		{name: "one of two is replaced", term: 2, proxies: []uint64{2, 3}},
		{name: "an election begins", proxies: []uint64{2, 3}},
		{name: "the leader stays", term: 2, proxies: []uint64{2, 3}},
		{name: "a new leader", term: 4, proxies: []uint64{2, 3}, interrupted: true},
		{name: "all are replaced", term: 4, proxies: []uint64{4}, interrupted: true},
		{name: "too few nodes report", term: 4, partial: true},
		{name: "they report again", term: 4, proxies: []uint64{4}},
		{name: "the last is gone", term: 4, closed: true},
		{name: "it reconnects", term: 4, proxies: []uint64{4}, interrupted: true},
		{name: "it is gone again", term: 4, closed: true},
		{name: "that is no longer certain", term: 4, partial: true},
	} {
		seen := assignment.Surroundings{Term: step.term, Proxies: step.proxies, Partial: step.partial}
		interrupted, waited := access.Observe(time.Duration(i)*time.Second, seen)
		require.Equal(t, step.interrupted, interrupted, step.name)
		require.Equal(t, step.waited, waited, step.name)
		require.Equal(t, step.closed, access.Closed(), step.name)
	}
}
