package changefeed

import (
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Readings share a message up to so many bytes, and up to the first that ends so long after the last message.
const (
	coalesceBytes = 64 << 10
	coalesceDelay = 100 * time.Millisecond
)

// gathered joins readings that found little. Each message wakes a hub, a proxy and the clients, which costs more than its events do.
type coalescer struct {
	send     func(from, to int64, revisions []*feedv1.Revision) error
	bytesMax int

	from, to  int64 // the interval that was read and not sent
	revisions []*feedv1.Revision
	bytes     int
	sent      time.Time // the first reading goes at once
}

// add takes what was found up to a revision. What is more than bytesMax stays a message of its own.
func (c *coalescer) add(revisions []*feedv1.Revision, to int64) error {
	bytes := 0
	for _, revision := range revisions {
		bytes += revision.SizeVT()
	}
	if c.bytes+bytes > c.bytesMax {
		if err := c.flush(); err != nil {
			return err
		}
	}
	c.revisions, c.to, c.bytes = append(c.revisions, revisions...), to, c.bytes+bytes
	if c.bytes < c.bytesMax && time.Since(c.sent) < coalesceDelay {
		return nil
	}
	return c.flush()
}

// flush sends what was read, if anything.
func (c *coalescer) flush() error {
	if c.from == c.to {
		return nil
	}
	err := c.send(c.from, c.to, c.revisions)
	c.from, c.revisions, c.bytes, c.sent = c.to, nil, 0, time.Now()
	return err
}
