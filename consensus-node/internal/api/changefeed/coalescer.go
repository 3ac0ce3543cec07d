package changefeed

import (
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// The results of history reads are merged into one message until it has coalesceBytes, or coalesceDelay has
// passed since the last message was sent.
const (
	coalesceBytes = 64 << 10
	coalesceDelay = 100 * time.Millisecond
)

// coalescer merges small results into one message. Each message wakes a hub, a proxy and clients,
// which costs more than its events do.
type coalescer struct {
	send     func(from, to int64, revisions []*feedv1.Revision) error
	bytesMax int

	from, to  int64 // the revisions that were read but not sent
	revisions []*feedv1.Revision
	bytes     int
	sent      time.Time // zero at first, so the first result is sent immediately
}

// add appends the results up to revision to. A result larger than bytesMax gets its own message.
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

// flush sends the pending results, if any.
func (c *coalescer) flush() error {
	if c.from == c.to {
		return nil
	}
	err := c.send(c.from, c.to, c.revisions)
	c.from, c.revisions, c.bytes, c.sent = c.to, nil, 0, time.Now()
	return err
}
