package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	farLeases, farTTL, farRenewEvery = 24, 10, time.Second
	// farPauseMax limits the random pause between two calls, which keeps them out of step with the servers' timers.
	farPauseMax = 200 * time.Millisecond
)

// farRows returns the rows in which the members are at three sites.
func farRows() (rows []row) {
	for _, distance := range []struct {
		ms   int
		args []string
	}{{50, nil}, {300, []string{"--heartbeat-interval", "300", "--election-timeout", "3000"}}} {
		for _, at := range []struct {
			name  string
			place placement
		}{{"leader", atSiteOne}, {"follower", atSiteTwo}} {
			l := &farLoad{}
			rows = append(rows, row{
				name:    fmt.Sprintf("far-%d-%s", distance.ms, at.name),
				about:   fmt.Sprintf("single puts, gets, watch events and keepalives at the %s's site, with round trips of %d ms", at.name, distance.ms),
				clients: 1, connections: 1, place: at.place, args: distance.args, threeOnly: true, onRequest: true,
				relayed: true, roundTrip: time.Duration(distance.ms) * time.Millisecond, prepare: l.prepare, load: l.load, steps: l.steps,
			})
		}
	}
	return rows
}

// siteOf returns the site of a process, which is the number in its name. NATS is at the first.
func siteOf(name string) string {
	if name == "nats" {
		return "site1"
	}
	return "site" + strings.TrimLeft(name, "abcdefghijklmnopqrstuvwxyz")
}

// linkFigures are the results of farRows and thinRows. The latencies are medians.
type linkFigures struct {
	PutMs       float64 `json:"put_ms,omitempty"`
	GetMs       float64 `json:"get_ms,omitempty"`
	EventMs     float64 `json:"event_ms,omitempty"`
	KeepAliveMs float64 `json:"keepalive_ms,omitempty"`
	CatchUpS    float64 `json:"catchup_s,omitempty"`
	ReceivedMB  float64 `json:"received_mb,omitempty"`
}

func (f linkFigures) describe() string {
	switch {
	case f.CatchUpS > 0:
		return fmt.Sprintf("  caught up in %.1f s with %.1f MB", f.CatchUpS, f.ReceivedMB)
	case f.PutMs > 0:
		return fmt.Sprintf("  put %.1f ms, get %.1f ms, event %.1f ms, keepalive %.1f ms,", f.PutMs, f.GetMs, f.EventMs, f.KeepAliveMs)
	}
	return ""
}

// farLoad has one client that puts, one that watches those puts, one that gets, and farLeases that renew a lease.
// It outlasts all errors but the end of the watch.
type farLoad struct {
	mu                           sync.Mutex
	puts, gets, events, renewals []timed
}

func (l *farLoad) prepare(ctx context.Context, t *target) error {
	l.puts, l.gets, l.events, l.renewals = nil, nil, nil, nil
	return grantMany(ctx, t, farLeases, farLeases, func() int64 { return farTTL }, &meter{})
}

func (l *farLoad) load(ctx context.Context, t *target, _ int, m *meter) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	add := func(ops *[]timed, began time.Time, err error) {
		op := timed{began, never}
		if err == nil {
			op.took = time.Since(began)
			m.record(op.took)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		*ops = append(*ops, op)
	}
	repeat := func(ops *[]timed, do func(began time.Time) error) {
		for pause(ctx, rand.N(farPauseMax)) == nil {
			began := time.Now()
			add(ops, began, do(began))
		}
	}
	kv, start := pb.NewKVClient(t.conn(0)), time.Now()
	clients.Go(func() {
		repeat(&l.puts, func(began time.Time) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: keyAt(0), Value: strconv.AppendInt(nil, int64(began.Sub(start)), 10)})
			return err
		})
	})
	clients.Go(func() {
		repeat(&l.gets, func(time.Time) error {
			_, err := kv.Range(ctx, &pb.RangeRequest{Key: keyAt(0)})
			return err
		})
	})
	for id := range int64(farLeases) {
		clients.Go(func() {
			_ = pause(ctx, rand.N(farRenewEvery)) // keepRenewing checks ctx
			keepRenewing(ctx, t.conn(0), id+1, farRenewEvery, func(began time.Time, err error) { add(&l.renewals, began, err) })
		})
	}
	err := watchKey(ctx, t.conn(0), keyAt(0), func(event *mvccpb.Event) {
		sent, err := strconv.ParseInt(string(event.GetKv().GetValue()), 10, 64)
		add(&l.events, start.Add(time.Duration(sent)), err)
	})
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("watch: %w", err)
}

func (l *farLoad) steps(ctx context.Context, st *stage) error {
	if err := errors.Join(st.warmUp(ctx), st.underFault(ctx, noFault, nil, st.measured)); err != nil {
		return err
	}
	l.mu.Lock()
	median := func(ops []timed) float64 {
		var measured []timed
		for _, op := range ops {
			if op.began.After(st.spans[0].before.at) {
				measured = append(measured, op)
			}
		}
		return milliseconds(medianOf(measured))
	}
	st.links = linkFigures{PutMs: median(l.puts), GetMs: median(l.gets), EventMs: median(l.events), KeepAliveMs: median(l.renewals)}
	l.mu.Unlock()
	lost, err := leasesLost(ctx, st.target, farLeases)
	st.fault.LeasesLost = &lost
	return err
}
