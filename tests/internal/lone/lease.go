package lone

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

func (c *Client) grant(ctx context.Context, timed timer) error {
	return timed(func() error { return errorOf(c.etcd.Grant(ctx, ttlS)) })
}

func (c *Client) grantAndKeepAlive(ctx context.Context, timed timer) error {
	return timed(func() error {
		granted, err := c.etcd.Grant(ctx, ttlS)
		if err != nil {
			return err
		}
		return errorOf(c.etcd.KeepAliveOnce(ctx, granted.ID))
	})
}

// settledLease returns a lease that all members know.
func (c *Client) settledLease(ctx context.Context) (clientv3.LeaseID, error) {
	granted, err := c.etcd.Grant(ctx, ttlS)
	if err != nil {
		return 0, err
	}
	return granted.ID, clock.Pause(ctx, c.settle)
}

func (c *Client) timeToLive(ctx context.Context, timed timer) error {
	lease, err := c.settledLease(ctx)
	return errors.Join(err, timed(func() error {
		left, err := c.etcd.TimeToLive(ctx, lease)
		if err == nil && (left.TTL <= 0 || left.TTL >= ttlS) {
			err = fmt.Errorf("a new lease of %d s has %d s left", ttlS, left.TTL)
		}
		return err
	}))
}

func (c *Client) revoke(ctx context.Context, timed timer) error {
	lease, err := c.settledLease(ctx)
	return errors.Join(err, timed(func() error { return errorOf(c.etcd.Revoke(ctx, lease)) }))
}
