package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/lone"
)

const (
	// loneRoundsMin is the least number of times that a run makes each call.
	loneRoundsMin = 3
	// loneSettle is the time in which far lease-services leave the membership, and proxies probe the others.
	loneSettle = 5 * time.Second
	// resumedWatches is the number of watches in the resume rows.
	resumedWatches = 1000
)

// loneRows returns the rows of a client that makes one call at a time.
func loneRows() (rows []row) {
	for _, ms := range []int{0, 2, 50} {
		for _, at := range []struct {
			name  string
			place placement
		}{{"leader", atSiteOne}, {"follower", atSiteTwo}} {
			l := &loneLoad{roundTrip: time.Duration(ms) * time.Millisecond}
			rows = append(rows, row{
				name:    fmt.Sprintf("lone-%d-%s", ms, at.name),
				about:   fmt.Sprintf("everyday calls, one at a time, at the %s's site, with round trips of %d ms", at.name, ms),
				clients: 1, connections: 1, place: at.place, threeOnly: true, onRequest: ms > 2,
				relayed: ms > 0, roundTrip: l.roundTrip, load: idle, steps: l.steps,
			})
			if ms == 50 {
				shared := rows[len(rows)-1]
				shared.name, shared.about = shared.name+"-shared", shared.about+", beside 200 puts a second"
				shared.steps = (&loneLoad{roundTrip: l.roundTrip, shared: true}).steps
				rows = append(rows, shared)
			}
		}
	}
	resume := row{
		name:    "lone-resume",
		about:   "1,000 watches with a start revision, one after another, at a follower 10 ms from the leader",
		clients: 1, connections: 1, place: atSiteTwo, threeOnly: true,
		relayed: true, roundTrip: 10 * time.Millisecond, load: idle, steps: resumeMany,
	}
	withAuth := resume
	withAuth.name, withAuth.about, withAuth.identity = "lone-resume-token", resume.about+", with a token", byToken
	return append(rows, resume, withAuth)
}

// loneFigures has the median latency of each call of package lone, by its name.
type loneFigures struct {
	CallMs map[string]float64 `json:"call_ms,omitempty"`
}

func (f loneFigures) describe() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f.CallMs)) {
		fmt.Fprintf(&text, "  %s %.2f", name, f.CallMs[name])
	}
	return text.String()
}

// loneColumns returns a column for each call.
func loneColumns() (columns []column) {
	for _, call := range lone.Calls() {
		of := func(r result) float64 { return r.CallMs[call.Name] }
		columns = append(columns, column{call.Name + " ms", "%.2f", of, true})
	}
	return columns
}

// loneClient returns a client on the row's connection, which stays the target's.
func loneClient(ctx context.Context, t *target, follower *grpc.ClientConn, roundTrip time.Duration) *lone.Client {
	conn := t.conn(0)
	client := clientv3.NewCtxClient(ctx, clientv3.WithZapLogger(zap.NewNop()))
	client.KV = clientv3.NewKVFromKVClient(pb.NewKVClient(conn), client)
	client.Watcher = clientv3.NewWatchFromWatchClient(pb.NewWatchClient(conn), client)
	client.Lease = clientv3.NewLeaseFromLeaseClient(pb.NewLeaseClient(conn), client, connectTimeout)
	client.Cluster = clientv3.NewClusterFromClusterClient(pb.NewClusterClient(conn), client)
	context.AfterFunc(ctx, func() { _ = client.Close() }) // its error is that of the context
	return lone.NewClient(client, conn, follower, roundTrip)
}

type loneLoad struct {
	roundTrip time.Duration
	shared    bool // other clients write too
}

func (l *loneLoad) steps(ctx context.Context, st *stage) error {
	follower, err := dial(st.endpoints[atSiteTwo-atSiteOne])
	if err != nil {
		return err
	}
	defer follower.Close()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	if l.shared {
		group.Go(func() error { return lone.Others(ctx, pb.NewKVClient(st.target.conn(0)), pb.NewKVClient(follower)) })
	}
	group.Go(func() error {
		defer stop()
		return l.measure(ctx, st, loneClient(ctx, st.target, follower, l.roundTrip))
	})
	return group.Wait()
}

// measure makes the calls in turn, for -seconds and at least loneRoundsMin times.
func (l *loneLoad) measure(ctx context.Context, st *stage, client *lone.Client) error {
	calls := lone.Calls()
	if l.roundTrip > 0 && st.system != etcd {
		if err := pause(ctx, loneSettle); err != nil {
			return err
		}
	}
	if _, err := client.Time(ctx, calls[0]); err != nil { // it waits for the connections to the new leader
		return err
	}
	if err := st.open(); err != nil {
		return err
	}
	tookMs := map[string][]float64{}
	for round, began := 0, time.Now(); round < loneRoundsMin || time.Since(began) < st.measured; round++ {
		for _, call := range calls {
			took, err := client.Time(ctx, call)
			if err != nil {
				return err
			}
			st.meter.record(took)
			tookMs[call.Name] = append(tookMs[call.Name], milliseconds(took))
		}
	}
	st.lone.CallMs = map[string]float64{}
	for name, all := range tookMs {
		st.lone.CallMs[name] = spreadOf(all).median
	}
	return st.shut()
}

// resumeMany reports the time for all watches as the latency of one operation.
func resumeMany(ctx context.Context, st *stage) error {
	if err := errors.Join(st.warmUp(ctx), st.open()); err != nil {
		return err
	}
	took, err := loneClient(ctx, st.target, st.target.conn(0), 0).ResumeMany(ctx, resumedWatches)
	st.meter.record(took)
	return errors.Join(err, st.shut())
}
