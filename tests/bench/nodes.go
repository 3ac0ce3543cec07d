package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// waitTimeout is the timeout of each wait for a node state.
	waitTimeout = 60 * time.Second
	// statusTimeout limits one status request, and statusEvery is the polling interval.
	statusTimeout = time.Second
	statusEvery   = 20 * time.Millisecond
)

// nodes queries, kills and restarts the members of a running system by name. Tests replace the
// functions.
type nodes struct {
	names  []string
	status func(ctx context.Context, name string) (*pb.StatusResponse, error)
	kill   func(ctx context.Context, name string) error // sends SIGKILL and waits for the exit
	stop   func(ctx context.Context, name string) error // sends SIGTERM and waits for the exit
	reset  func(name string) error                      // empties the data directory, so that the next start joins as a new member
	start  func(ctx context.Context, name string) error // restarts with the same data and waits until ready
}

// but returns the names of all nodes except one.
func (n nodes) but(name string) []string {
	return slices.DeleteFunc(slices.Clone(n.names), func(other string) bool { return other == name })
}

// leader waits until the named nodes agree that one of them is the leader, and returns its name.
func (n nodes) leader(ctx context.Context, among []string) (leader string, err error) {
	err = await(ctx, func() error {
		leader, err = n.agreed(ctx, among)
		return err
	})
	return leader, err
}

// agreed polls the nodes once and returns the leader if they agree on one.
func (n nodes) agreed(ctx context.Context, among []string) (string, error) {
	ids, leads := map[uint64]string{}, uint64(0)
	for i, name := range among {
		status, err := n.ask(ctx, name)
		if err != nil {
			return "", err
		}
		if i > 0 && status.GetLeader() != leads {
			return "", errors.New("the nodes do not agree on a leader")
		}
		ids[status.GetHeader().GetMemberId()], leads = name, status.GetLeader()
	}
	if leads == 0 || ids[leads] == "" {
		return "", fmt.Errorf("none of %v leads", among)
	}
	return ids[leads], nil
}

// level waits until a node has caught up, meaning that it has reached the leader's applied index of
// the previous poll.
func (n nodes) level(ctx context.Context, name, leader string) error {
	goal := uint64(0)
	return await(ctx, func() error {
		ahead, err := n.ask(ctx, leader)
		if err != nil {
			return err
		}
		before := goal
		goal = ahead.GetRaftAppliedIndex()
		status, err := n.ask(ctx, name)
		if err != nil {
			return err
		}
		if before == 0 || status.GetLeader() == 0 || status.GetRaftAppliedIndex() < before {
			return fmt.Errorf("%s has applied %d and its leader %d", name, status.GetRaftAppliedIndex(), goal)
		}
		return nil
	})
}

// beyond waits until the leader's applied index reaches index+more.
func (n nodes) beyond(ctx context.Context, leader string, index, more uint64) error {
	return await(ctx, func() error {
		status, err := n.ask(ctx, leader)
		if err != nil {
			return err
		}
		if at := status.GetRaftAppliedIndex(); at < index+more {
			return fmt.Errorf("%s has applied %d entries of %d", leader, at-min(at, index), more)
		}
		return nil
	})
}

func (n nodes) ask(ctx context.Context, name string) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	status, err := n.status(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("status of %s: %w", name, err)
	}
	return status, nil
}

// await polls ask until it succeeds. On timeout, the error wraps ask's last error.
func await(ctx context.Context, ask func() error) error { return awaitFor(ctx, waitTimeout, ask) }

func awaitFor(ctx context.Context, timeout time.Duration, ask func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("waited %v", timeout))
	defer cancel()
	for {
		err := ask()
		if err == nil {
			return nil
		}
		if pause(ctx, statusEvery) != nil {
			return fmt.Errorf("%w; at last: %w", context.Cause(ctx), err)
		}
	}
}
