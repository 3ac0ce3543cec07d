package fitness_test

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/process/health"
)

var errFault, errJoining, errOutnumbered = errors.New("fault"), errors.New("joining"), errors.New("outnumbered")

func TestJudge(t *testing.T) {
	type (
		status  = fitness.Status
		verdict = fitness.Verdict
	)
	for name, c := range map[string]struct {
		status
		want verdict
	}{
		"healthy":  {status{Leads: true}, verdict{}},
		"yielding": {status{Yielding: true}, verdict{}},
		"damaged":  {status{Fault: errFault}, verdict{Lead: errFault, TakeOver: errFault, Reads: errFault, Ready: errFault}},
		"low on space": {
			status{Fault: errFault, LowSpace: true},
			verdict{Lead: errFault, TakeOver: errFault, Entries: fitness.ErrLowSpace, Reads: errFault, Ready: errFault},
		},
		"low on space and needed": {
			status{Fault: errFault, LowSpace: true, WritesRestricted: true},
			verdict{Lead: errFault, TakeOver: errFault, Reads: errFault, Ready: errFault},
		},
		"hung":                {status{Hung: true}, verdict{Lead: fitness.ErrHung, TakeOver: fitness.ErrHung}},
		"blocked":             {status{Blocked: true}, verdict{Lead: fitness.ErrBlocked}},
		"degraded":            {status{Degraded: true}, verdict{Lead: fitness.ErrDegraded}},
		"a restricted leader": {status{Leads: true, WritesRestricted: true}, verdict{Lead: fitness.ErrNoQuorum}},
		"its leader stalls":   {status{WritesStalled: true}, verdict{Ready: health.ErrWritesStalled}},
		"left out":            {status{LeftOut: true}, verdict{UnconfirmedReads: fitness.ErrLeftOut}},
		"joining":             {status{Joining: errJoining, AwaitsAuth: true}, verdict{Ready: errJoining, Starting: true}},
		"awaits auth":         {status{AwaitsAuth: true}, verdict{Ready: fitness.ErrAwaitsAuth, Starting: true}},
		"outnumbered":         {status{Joining: errJoining, Outnumbered: errOutnumbered}, verdict{Ready: errOutnumbered}},
		"hung for long": {
			status{Hung: true, HungForLong: true},
			verdict{Lead: fitness.ErrHung, KeepLeading: fitness.ErrHung, TakeOver: fitness.ErrHung},
		},
		"a stalled leader": {
			status{Leads: true, WritesStalled: true}, verdict{Lead: fitness.ErrNoQuorum, Ready: health.ErrWritesStalled},
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, c.Judge())
			require.Zero(t, testing.AllocsPerRun(1, func() { c.Judge() }), "every read asks")
		})
	}
}

const none = time.Duration(math.MaxInt64)

func quorum(sync, withSpace time.Duration) fitness.Prospect {
	return fitness.Prospect{Sync: sync, SyncWithSpace: withSpace}
}

func TestGivesWayTo(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	var (
		faulty, hung      = fitness.Status{Fault: errFault}, fitness.Status{Hung: true}
		blocked, degraded = fitness.Status{Blocked: true}, fitness.Status{Degraded: true}
		stalled           = fitness.Status{Leads: true, WritesStalled: true}
		restricted        = fitness.Status{Leads: true, WritesRestricted: true}
		fast, slow        = quorum(ms, ms), quorum(3*s, 3*s)
		full, cutOff      = quorum(ms, none), quorum(none, none)
	)
	for name, c := range map[string]struct {
		leader     fitness.Status
		own, other fitness.Prospect
		want       bool
	}{
		"healthy":                         {fitness.Status{}, slow, fast, false},
		"faulty, to a slow quorum":        {faulty, full, slow, true},
		"faulty, to a quorum with it":     {faulty, full, full, true},
		"faulty, to no quorum":            {faulty, full, cutOff, false},
		"faulty, to a hung quorum":        {faulty, full, quorum(9*s, 9*s), false},
		"hung, to a fast quorum":          {hung, slow, fast, true},
		"hung, to a quorum that needs it": {hung, slow, slow, false},
		"hung, to a degraded voter":       {hung, slow, fitness.Prospect{Degraded: true}, true},
		"slow, to a full quorum":          {hung, slow, full, false},
		"hung for long, to a full quorum": {hung, quorum(9*s, 9*s), full, true},
		"blocked":                         {blocked, fast, fast, true},
		"slow, to a backlog":              {hung, slow, fitness.Prospect{Yielding: true}, false},
		"hung for long, to a backlog":     {hung, quorum(9*s, 9*s), fitness.Prospect{Yielding: true}, true},
		"blocked, as the other is":        {blocked, fast, fitness.Prospect{Yielding: true}, false},
		"stalled by disks":                {stalled, slow, fast, true},
		"stalled by all disks":            {stalled, slow, quorum(2*s, 2*s), false},
		"stalled by the network":          {stalled, quorum(9*ms, 9*ms), fast, false},
		"restricted":                      {restricted, full, slow, true},
		"restricted, as the other is":     {restricted, full, full, false},
		"restricted, to a hung quorum":    {restricted, full, quorum(ms, 9*s), false},
		"degraded":                        {degraded, fast, quorum(9*ms, 9*ms), true},
		"degraded, as the other is":       {degraded, fast, fitness.Prospect{Degraded: true}, false},
		"degraded, to a slower quorum":    {degraded, fast, slow, false},
		"degraded, to a full quorum":      {degraded, fast, full, false},
	} {
		require.Equal(t, c.want, c.leader.GivesWayTo(c.own, c.other, timing.Model{}), name)
	}
}

// Each transfer interrupts writes, so two members that can both lead must not pass leadership back and forth.
func TestALeaderNeverGetsBackWhatItGivesAway(t *testing.T) {
	var prospects []fitness.Prospect
	syncs := []time.Duration{0, 400e6, 600e6, 1e9, 1400e6, 2e9, 3e9, 6e9, 8e9, 20e9, none}
	for i, sync := range syncs {
		for _, withSpace := range syncs[i:] {
			prospects = append(prospects, quorum(sync, withSpace))
		}
	}
	stuck := fitness.Status{Leads: true, WritesStalled: true, Hung: true}
	for _, a := range prospects {
		for _, b := range prospects {
			if stuck.GivesWayTo(a, b, timing.Model{}) || b.Matches(a, timing.Model{}) {
				require.False(t, stuck.GivesWayTo(b, a, timing.Model{}), "%+v and %+v", a, b)
			}
		}
	}
}
