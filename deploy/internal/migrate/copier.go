package migrate

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/services/clock"
)

// copier keeps the target up to date with the source for as long as it holds one claim (the exclusive right
// to change the target).
type copier struct {
	*migrator
	writer *writer
	// follower is nil while a snapshot is being copied.
	follower atomic.Pointer[follow.Follower]
}

func (m *migrator) newCopier(c *claim) *copier { return &copier{migrator: m, writer: newWriter(c)} }

// run copies until ctx ends or an error occurs, and always returns an error. snapshot may be nil; run
// removes its file.
func (c *copier) run(ctx context.Context, snapshot *follow.Snapshot) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.writer.run(ctx) })
	group.Go(func() error {
		for compacted := false; ; snapshot, compacted = nil, true {
			from, err := c.start(ctx, snapshot, compacted)
			if err == nil {
				err = c.follow(ctx, from)
			}
			if !errors.Is(err, follow.ErrCompacted) {
				return err
			}
			c.log.Warn("continuing from a new snapshot", "reason", err)
		}
	})
	return group.Wait()
}

// start brings the target to a state from which the source's history continues, and returns it.
func (c *copier) start(ctx context.Context, snapshot *follow.Snapshot, compacted bool) (_ follow.State, err error) {
	target := c.writer.state()
	empty, incomplete := target.GetRevision() == 1, target.GetRevision() < target.GetState().GetBaseRevision()
	if snapshot == nil && (compacted || empty || incomplete) {
		if snapshot, err = c.source.Download(ctx, c.progress); err != nil {
			return follow.State{}, err
		}
	}
	if snapshot != nil {
		defer snapshot.File.Close()
		return snapshot.State, c.load(ctx, snapshot)
	}
	leases, err := c.source.Leases(ctx)
	if err != nil {
		return follow.State{}, err
	}
	c.writer.replaceLeases(leases)
	return follow.State{ClusterID: target.GetState().GetSourceClusterId(), Revision: target.GetRevision(), Leases: leases}, nil
}

func (c *copier) follow(ctx context.Context, from follow.State) error {
	c.log.Info("following the source", "revision", from.Revision)
	f := follow.New(c.source, from, follow.Options{})
	c.follower.Store(f)
	defer c.follower.Store(nil)
	return f.Run(ctx, func(r follow.Record) error {
		switch r.Kind {
		case follow.KindRevision:
			return c.writer.addRevision(ctx, revisionOf(r))
		case follow.KindGrant:
			c.writer.setLease(r.Lease.ID, r.Lease.TTL)
		case follow.KindRevoke:
			c.writer.setLease(r.Lease.ID, 0)
		case follow.KindAuth:
			c.writer.setAuth(r.Auth)
		case follow.KindProgress:
		}
		return nil
	})
}

// sync returns the target's revision once it has every change that the source made before the call. It
// needs a concurrent run, and the caller must end ctx when that returns.
func (c *copier) sync(ctx context.Context) (int64, error) {
	for {
		if f := c.follower.Load(); f != nil {
			_, err := f.Sync(ctx)
			if err == nil {
				err = c.writer.flush(ctx)
				return c.writer.state().GetRevision(), err
			}
			if !errors.Is(err, follow.ErrStopped) {
				return 0, err
			}
		}
		if err := clock.Pause(ctx, 20*time.Millisecond); err != nil {
			return 0, err
		}
	}
}

// copyCompaction compacts the target as far as the source, whose watches do not report compactions.
func (c *copier) copyCompaction(ctx context.Context) error {
	// Test for a new compaction with a cheap read first. Only a refused watch reports the compact revision,
	// but a watch that is accepted would make etcd scan its history.
	known := max(c.writer.state().GetCompactRevision(), 1)
	read := &pb.RangeRequest{Key: []byte{0}, Revision: known, CountOnly: true}
	if _, err := connect.Call(ctx, c.log, "read the source", pb.NewKVClient(c.source.Client).Range, read); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return err
	}
	return connect.Retry(ctx, c.log, "read the source's compact revision", func() error {
		ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
		defer cancel()
		stream, err := pb.NewWatchClient(c.source.Client).Watch(ctx)
		if err != nil {
			return err
		}
		create := &pb.WatchCreateRequest{Key: read.GetKey(), StartRevision: known}
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the error
		for {
			if response, err := stream.Recv(); err != nil || response.GetCanceled() {
				c.writer.compact(response.GetCompactRevision())
				return err
			}
		}
	})
}
