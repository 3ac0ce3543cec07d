package main

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
)

// historyRounds is the number of writes per key before a maintenance row starts, for 50,000
// revisions in total.
const historyRounds = 5

// history writes every key several times, so that there is data to compact and copy.
func history(ctx context.Context, t *target) error {
	for range historyRounds {
		if err := fill(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// maintenance is an operation, such as a compaction, that runs alongside a load.
type maintenance func(ctx context.Context, t *target) error

// beside returns a load that runs l while repeating work.
func beside(l load, work maintenance) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		group, both := errgroup.WithContext(context.WithoutCancel(ctx))
		ending, cancel := context.WithCancel(both)
		defer cancel()
		group.Go(func() error {
			for ctx.Err() == nil {
				if err := work(ending, t); err != nil && ending.Err() == nil {
					return err
				}
			}
			return nil
		})
		group.Go(func() error {
			defer cancel() // cancel the maintenance operation when the load ends
			return l(ctx, t, clients, m)
		})
		return group.Wait()
	}
}

// compactAll compacts up to the current revision and waits for physical compaction.
func compactAll(ctx context.Context, t *target) error {
	kv := pb.NewKVClient(t.conn(0))
	now, err := kv.Range(ctx, &pb.RangeRequest{Key: keyAt(0), CountOnly: true})
	if err != nil {
		return err
	}
	_, err = kv.Compact(ctx, &pb.CompactionRequest{Revision: now.Header.Revision, Physical: true})
	if errors.Is(err, rpctypes.ErrGRPCCompacted) { // no writes since the last compaction
		return nil
	}
	return err
}

// defragmentAll defragments each endpoint in turn.
func defragmentAll(ctx context.Context, t *target) error {
	done := map[string]bool{}
	for _, conn := range t.conns {
		if done[conn.Target()] {
			continue
		}
		done[conn.Target()] = true
		if _, err := pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
			return err
		}
	}
	return nil
}
