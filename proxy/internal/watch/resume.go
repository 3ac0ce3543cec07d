package watch

import "slices"

// ResumesAfter reports whether a client that resumes each watch after its last event could continue on another
// stream, and would need nothing at or below revision for that.
func (c *Core) ResumesAfter(revision int64) bool {
	if c.pinned || c.Backlog() > 0 || len(c.fragments) > 0 {
		return false
	}
	return !slices.ContainsFunc(c.watches.all, func(w *Watch) bool {
		return w.state != canceled && (w.ended() || !w.atEvent || w.sentRevision < revision)
	})
}
