package failure

import "errors"

// The exit codes of every Holdfast process.
const (
	ExitOK      = 0 // finished, or stopped by SIGTERM or SIGINT
	ExitInput   = 1 // invalid input or configuration, or any failure without its own code
	ExitStorage = 2 // failed write or fsync, or corruption: check the disk before restarting
	ExitRemoved = 3 // removed from the cluster: do not restart
)

// ExitCode returns the exit code for the error that ended a process, or ExitOK for nil. The most
// severe kind anywhere in the error tree decides, so that wrapping cannot hide a storage failure
// from a supervisor. Otherwise an error with a method ExitStatus() int chooses the code, which is for
// client commands whose result is a code, such as diff.
func ExitCode(err error) int {
	switch {
	case err == nil:
		return ExitOK
	case errors.Is(err, New(Storage, "")), errors.Is(err, New(Corrupt, "")):
		return ExitStorage
	case errors.Is(err, New(Removed, "")):
		return ExitRemoved
	}
	if own, ok := errors.AsType[interface {
		error
		ExitStatus() int
	}](err); ok {
		return own.ExitStatus()
	}
	return ExitInput
}
