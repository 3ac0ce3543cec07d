package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// drill is a primary and a standby whose commands are held at one step.
type drill struct {
	*migration
	// states holds the primary's keys at each revision.
	states map[int64][]string
	// at selects the message to hold, once it is set. reached and resume are closed before and after the hold.
	at              atomic.Pointer[func(passage) bool]
	reached, resume chan struct{}
	// cut silences the link to the primary.
	cut atomic.Bool
}

func newDrill(t *testing.T) *drill {
	t.Helper()
	d := &drill{states: map[int64][]string{}, reached: make(chan struct{}), resume: make(chan struct{})}
	hold := func(_ context.Context, p passage) error {
		if at := d.at.Load(); at != nil && (*at)(p) && d.at.Swap(nil) != nil {
			close(d.reached)
			<-d.resume
		}
		return nil
	}
	m := between(member(t), member(t))
	d.migration = m.through(relay(t, m.source, func(ctx context.Context, p passage) error {
		err := hold(ctx, p)
		for d.cut.Load() && ctx.Err() == nil {
			time.Sleep(poll)
		}
		return cmp.Or(err, ctx.Err())
	}), relay(t, m.target, hold))
	d.source.grant(t, 1, 600)
	d.source.put(t, "deleted", "", 0)
	d.record(t, d.source.put(t, "leased", "", 1))
	return d
}

func (d *drill) record(t *testing.T, revision int64) int64 {
	t.Helper()
	d.states[revision] = d.source.keys(t, revision)
	return revision
}

// largeBytes is the size of a value that fills one request to the standby.
const largeBytes = 200 << 10

// outage writes what a stopped standby misses: three large values, a compaction, and three more on a lease that ends.
func (d *drill) outage(t *testing.T) {
	t.Helper()
	primary := d.source
	write := func(prefix string, lease int64) {
		for i := range 3 {
			d.record(t, primary.put(t, fmt.Sprint(prefix, i), strings.Repeat("v", largeBytes), lease))
		}
	}
	write("compacted/", 0)
	d.record(t, primary.deletePrefix(t, "deleted"))
	primary.compact(t, d.record(t, primary.put(t, "small", "", 0)))
	primary.grant(t, 2, 600)
	write("recent/", 2)
	for _, id := range []int64{1, 2} {
		d.record(t, call(t, primary, primary.LeaseRevoke, &pb.LeaseRevokeRequest{ID: id}).GetHeader().GetRevision())
	}
}

// calling matches a response of a method, and largePart the nth request that carries a large value.
func calling(method string) func(passage) bool {
	return func(p passage) bool { return p.method == method && p.response != nil }
}

func largePart(n int32) func(passage) bool {
	var parts atomic.Int32
	return func(p passage) bool {
		return p.response == nil && len(importStep(p).GetPart().GetData()) >= largeBytes && parts.Add(1) == n
	}
}

// fault happens while a command is held.
type fault struct{ primary, standby, link, command bool }

var faults = map[string]fault{
	"the primary dies":                {primary: true},
	"the primary and the command die": {primary: true, command: true},
	"the link goes silent":            {link: true},
	"the standby and the command die": {standby: true, command: true},
}

// inject waits until the command is held, and lets it continue after the fault. A standby is restarted at once.
func (d *drill) inject(t *testing.T, f fault, command *process) {
	t.Helper()
	awaitClosed(t, d.reached)
	d.cut.Store(f.link)
	if f.command {
		command.Kill()
	}
	if f.primary {
		d.source.Kill(t, "s1", syscall.SIGKILL)
	}
	if f.standby {
		d.target.Kill(t, "s1", syscall.SIGKILL)
		d.target.Start(t, "s1")
	}
	close(d.resume)
}

// promote promotes the standby, checks it, and returns the primary's revision that it has.
func (d *drill) promote(t *testing.T, f fault) int64 {
	t.Helper()
	d.standby(t, "promote", "--force", "--yes").succeeds(t)
	standby := d.target
	revision := standby.revision(t) % bump
	require.Contains(t, d.states, revision)
	require.Equal(t, d.states[revision], standby.keys(t, 0))
	leases := standby.leases(t)
	for _, kv := range call(t, standby, standby.Range, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}).GetKvs() {
		require.True(t, kv.GetLease() == 0 || leases[kv.GetLease()] > 0, "%s would never expire", kv.GetKey())
	}
	if !f.primary && !f.link {
		d.requireEqual(t)
	}
	run := d.standby(t, "run")
	d.cut.Store(false)
	if f.primary {
		d.source.Start(t, "s1")
	}
	run.Await(t, "the old primary is fenced")
	d.requireWritable(t, false, true)
	return revision
}

func TestStandbyFailsAtEachStepOfACatchUp(t *testing.T) {
	t.Parallel()
	for name, f := range faults {
		for _, s := range []step{
			steps[0],
			{name: "at the check of the history", at: calling("HashKV")},
			{name: "in the download", at: calling("Snapshot")},
			{name: "in the compacted revisions", at: largePart(2)},
			{name: "in the later revisions", at: largePart(5)},
		} {
			sim.Run(t, name+" "+s.name, func(t *testing.T) {
				d := newDrill(t)
				d.runStandby(t).stop(t)
				d.outage(t)
				d.at.Store(&s.at)
				d.inject(t, f, d.standby(t, "run"))
				d.promote(t, f)
			})
		}
	}
}

func TestStandbyFailsAtEachStepOfAPromotion(t *testing.T) {
	t.Parallel()
	for name, f := range faults {
		for _, s := range steps {
			sim.Run(t, name+" "+s.name, func(t *testing.T) {
				d := newDrill(t)
				d.runStandby(t)
				d.record(t, d.source.put(t, "last", "", 0))
				d.at.Store(&s.at)
				promotion := d.standby(t, "promote", "--yes", "--command-timeout=2s", "--fence-timeout=2s")
				d.inject(t, f, promotion)
				if promotion.ExitCode(t) == 0 {
					require.True(t, d.target.has(t, "last") && d.target.writable(t))
				}
				require.False(t, !f.primary && d.source.writable(t) && d.target.writable(t))
				d.promote(t, f)
			})
		}
	}
}

// These copies take several steps, between which the standby has no complete state.
func TestStandbyLosesThePrimaryInALargeCopy(t *testing.T) {
	t.Parallel()
	for _, first := range []bool{true, false} {
		for _, f := range []fault{{primary: true}, {primary: true, command: true}} {
			sim.Run(t, fmt.Sprintf("first=%v killed=%v", first, f.command), func(t *testing.T) {
				d := newDrill(t)
				if !first {
					d.runStandby(t).stop(t)
				}
				d.outage(t)
				d.at.Store(new(largePart(2)))
				run := d.standby(t, "run", "--atomic-catch-up-bytes=1000")
				awaitClosed(t, d.reached)
				require.True(t, math.IsInf(d.target.lag(t), 1))
				promotion := d.standby(t, "promote", "--force", "--yes")
				promotion.Await(t, "has loaded the snapshot")
				d.inject(t, f, run)
				if f.command {
					promotion.fails(t, "only a part of a snapshot")
					require.False(t, d.target.writable(t))
					d.source.Start(t, "s1")
					f = fault{}
				} else {
					promotion.succeeds(t)
				}
				require.Equal(t, slices.Max(slices.Collect(maps.Keys(d.states))), d.promote(t, f))
			})
		}
	}
}
