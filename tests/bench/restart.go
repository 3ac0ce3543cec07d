package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

// idle is a load that does nothing.
func idle(ctx context.Context, _ *target, _ int, _ *meter) error {
	<-ctx.Done()
	return nil
}

// settled is how long the nodes get to flush their data before they are inspected.
const settled = 3 * time.Second

// answerTimeout limits one attempt to get the first response.
const answerTimeout = 200 * time.Millisecond

// restart measures the processes' memory, kills a node (a follower if there is one), and measures
// from its restart until it first serves a serializable read at its own address.
func restart(ctx context.Context, st *stage) error {
	if err := pause(ctx, settled); err != nil {
		return err
	}
	leader, err := st.nodes.leader(ctx, st.nodes.names)
	if err != nil {
		return err
	}
	name := leader
	if others := st.nodes.but(leader); len(others) > 0 {
		name = others[0]
	}
	held, err := st.idleMemory(ctx)
	if err != nil {
		return err
	}
	if err := st.nodes.kill(ctx, name); err != nil {
		return err
	}
	if err := st.open(); err != nil {
		return err
	}
	took, err := st.startUntilAnswer(ctx, name, keyAt(million-1), waitTimeout)
	if err != nil {
		return err
	}
	peak, err := st.held(name)
	if err != nil {
		return err
	}
	st.restarted = restarted{loadedBytes: held.residentBytes, start: took, peakBytes: peak.peakBytes}
	return st.shut()
}

// restarted holds the measurements of restart.
type restarted struct {
	loadedBytes int64
	start       time.Duration
	peakBytes   int64
}

// startUntilAnswer starts a node and returns the time until it first serves key. It also waits until the node is ready.
func (st *stage) startUntilAnswer(ctx context.Context, name string, key []byte, timeout time.Duration) (time.Duration, error) {
	began := time.Now()
	group, starting := errgroup.WithContext(ctx)
	group.Go(func() error { return st.nodes.start(starting, name) })
	err := awaitFor(starting, timeout, func() error { return st.firstAnswer(starting, name, key) })
	took := time.Since(began)
	st.meter.record(took)
	return took, errors.Join(err, group.Wait())
}

func (st *stage) firstAnswer(ctx context.Context, name string, key []byte) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	resp, err := pb.NewKVClient(st.admin(name)).Range(ctx, &pb.RangeRequest{Key: key, Serializable: true})
	if err == nil && len(resp.GetKvs()) != 1 {
		err = fmt.Errorf("%s has lost a key", name)
	}
	return err
}
