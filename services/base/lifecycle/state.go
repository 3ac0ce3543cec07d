package lifecycle

// State is the lifecycle state of a Part.
type State int32

// The states, in the order in which a part passes through them.
const (
	New      State = iota // not started
	Starting              // Start is running
	Running               // Start has returned, and Run, if any, has been launched
	Stopping              // Stop is running, or Run's context has been canceled
	Stopped               // stopped without error
	Failed                // Start, Run or Stop returned an error, or the stop timed out
)

// String returns the state's name in lower case.
func (s State) String() string {
	if s < New || s > Failed {
		return "unknown"
	}
	return [...]string{"new", "starting", "running", "stopping", "stopped", "failed"}[s]
}

// follows reports whether the diagram in doc.go has a transition from s to next.
func (s State) follows(next State) bool {
	switch next {
	case Starting:
		return s == New
	case Running:
		return s == Starting
	case Stopping:
		return s == Running
	case Stopped:
		return s == Stopping
	case Failed:
		return s == Starting || s == Running || s == Stopping
	case New:
	}
	return false
}
