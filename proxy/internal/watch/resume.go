package watch

// PrepareResume reports whether the client can resume all watches on another stream once Backlog is 0.
//
// A client resumes a watch after the last revision that it has received. For a quiet watch that
// revision may have been compacted, so a progress notification is queued. It is left out if no watch
// needs it, because the client has not asked for a response without events.
func (c *Core) PrepareResume(compactRevision int64) bool {
	if c.asked > 0 || c.Wanted() { // clients do not repeat a progress request
		return false
	}
	notify := false
	for _, w := range c.watches.all {
		// Up to the latest barrier, sentRevision may only be the header of the created response.
		received := w.sentRevision > c.header.Revision && w.sentRevision >= compactRevision
		switch {
		case w.ended || w.start > compactRevision || received:
		case w.announced && w.current() && w.sent() >= compactRevision:
			notify = true
		default:
			return false
		}
	}
	if notify {
		c.answer(entry{all: true})
	}
	return true
}
