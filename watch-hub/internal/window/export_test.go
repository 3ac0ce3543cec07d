package window

// Last returns the inclusive upper bound of the revisions in the window.
func (w *Window) Last() int64 { return w.last }

// Position returns the revision up to which all changes have been accepted.
func (f *Follower) Position() int64 { return f.position }

// Refused returns the number of messages rejected for a wrong cluster ID, a wrong version or
// malformed contents, such as changes outside their interval.
func (f *Follower) Refused() uint64 { return f.refused }
