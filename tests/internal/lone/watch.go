package lone

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// next returns the error of a watch's next response.
func next(watch clientv3.WatchChan) error {
	response, ok := <-watch
	if !ok {
		return errors.New("the watch has ended")
	}
	return response.Err()
}

// watch returns a watch after its created response.
func (c *Client) watch(ctx context.Context, key string, revision int64) (clientv3.WatchChan, error) {
	watch := c.etcd.Watch(ctx, key, clientv3.WithRev(revision), clientv3.WithCreatedNotify())
	return watch, next(watch)
}

// settledWatch returns a watch from now that has had the time to reach its source of events.
func (c *Client) settledWatch(ctx context.Context) (clientv3.WatchChan, error) {
	watch, err := c.watch(ctx, key, 0)
	return watch, errors.Join(err, clock.Pause(ctx, c.settle))
}

func (c *Client) watchFromNow(ctx context.Context, timed timer) error {
	return timed(func() error { return errorOf(c.watch(ctx, key, 0)) })
}

func (c *Client) resume(ctx context.Context, timed timer) error {
	got, err := c.etcd.Get(ctx, key)
	if err != nil {
		return err
	}
	if err := timed(func() error { return errorOf(c.watch(ctx, key, got.Header.GetRevision()+1)) }); err != nil {
		return err
	}
	return clock.Pause(ctx, c.settle) // so that the next call does not overlap with the check of this watch
}

// ownEvent lasts from the start of a put until its event.
func (c *Client) ownEvent(ctx context.Context, timed timer) error {
	watch, err := c.settledWatch(ctx)
	if err != nil {
		return err
	}
	return timed(func() error {
		if _, err := c.etcd.Put(ctx, key, "watched"); err != nil {
			return err
		}
		return next(watch)
	})
}

// followersEvent lasts from the start of another client's put at a follower until its event.
func (c *Client) followersEvent(ctx context.Context, timed timer) error {
	watch, err := c.settledWatch(ctx)
	if err != nil {
		return err
	}
	put := make(chan error, 1)
	err = timed(func() error {
		go func() { put <- errorOf(c.follower.Put(ctx, &pb.PutRequest{Key: []byte(key)})) }()
		return next(watch)
	})
	return errors.Join(err, <-put)
}

func (c *Client) progress(ctx context.Context, timed timer) error {
	watch, err := c.settledWatch(ctx)
	if err != nil {
		return err
	}
	return timed(func() error {
		if err := c.etcd.RequestProgress(ctx); err != nil {
			return err
		}
		return next(watch)
	})
}

// ResumeMany creates watches with a start revision one after another, as clientv3 does after it has lost its
// connection. It returns the time until the last was created, and checks that this one gets its event.
func (c *Client) ResumeMany(ctx context.Context, watches int) (time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	keyAt := func(i int) string { return fmt.Sprint(Prefix, "many/", i) }
	got, err := c.etcd.Get(ctx, key)
	if err != nil {
		return 0, err
	}
	var last clientv3.WatchChan
	began := time.Now()
	for i := range watches {
		if last, err = c.watch(ctx, keyAt(i), got.Header.GetRevision()+1); err != nil {
			return 0, err
		}
	}
	took := time.Since(began)
	if _, err := c.etcd.Put(ctx, keyAt(watches-1), ""); err != nil {
		return 0, err
	}
	return took, next(last)
}
