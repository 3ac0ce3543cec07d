package main

import (
	"context"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// load drives a target with the given number of clients until ctx is done, and records each
// completed operation. It returns the first client error; the end of ctx is not an error.
type load func(ctx context.Context, t *target, clients int, m *meter) error

// call is one operation of a client.
type call func(ctx context.Context) error

// closedLoop is a load in which each client waits for a response before its next request. newCall
// creates a client's operation, with a random source private to that client.
func closedLoop(newCall func(conn *grpc.ClientConn, random *rand.Rand) call) load {
	return steadyLoop(0, newCall)
}

// steadyLoop is closedLoop limited to perSecond evenly spaced operations per second across all
// clients. Zero means no limit.
func steadyLoop(perSecond int, newCall func(conn *grpc.ClientConn, random *rand.Rand) call) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		var every time.Duration // interval per client
		if perSecond > 0 {
			every = time.Duration(clients) * time.Second / time.Duration(perSecond)
		}
		// Calls outlive ctx, because a canceled call may still execute and would be uncounted work.
		group, calling := errgroup.WithContext(context.WithoutCancel(ctx))
		for client := range clients {
			do := newCall(t.conn(client), rand.New(rand.NewPCG(1, uint64(client))))
			group.Go(func() error {
				for due := time.Now().Add(every * time.Duration(client) / time.Duration(clients)); ; due = due.Add(every) {
					if every > 0 && pause(ctx, time.Until(due)) != nil || ctx.Err() != nil {
						return nil //nolint:nilerr // the end of the load is not an error
					}
					began := time.Now()
					if err := do(calling); err != nil {
						return err
					}
					m.recordAt(t.endpoint(client), time.Since(began))
				}
			})
		}
		return group.Wait()
	}
}
